// Implements group commit: each changed log or journal registers here and is flushed at the end of the turn, with one write and
// one sync for all its changes. Changes made during a sync wait for the next one. This module is independent of file formats.

import { Histogram } from "../../base/histogram.ts";
import type { Timers } from "../../ports/timers.ts";

/** A log or journal with changes to write. */
export interface Committed {
  /** True if it should also be flushed in the middle of a long turn, because it needs no sync or has enough data for one. */
  readonly commitsInParts: boolean;
  /** Writes the pending changes and starts a sync if one is required. Does nothing while it has to wait for a running sync. */
  flush(): void;
  /** Starts a background sync of the data that was acknowledged without one. */
  syncWritten(): void;
}

/** Histogram bounds for sync times, ranging from a write cache that ignores syncs to a failing disk. */
export const syncMillisBounds: readonly number[] = [
  ...[0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 10_000],
];

export class GroupCommit {
  readonly syncTimes: Histogram = new Histogram(syncMillisBounds);
  readonly #wake: () => void;
  readonly #timers: Timers;
  #dirty: Committed[] = [];
  readonly #unsynced: Set<Committed> = new Set();
  readonly #intervalMillis: number;
  #timer: Disposable | null = null;
  #syncs = 0;

  /** `intervalMillis` is how long data that was acknowledged without a sync may stay unsynced. */
  constructor(timers: Timers, intervalMillis: number, wake: () => void) {
    this.#timers = timers;
    this.#intervalMillis = intervalMillis;
    this.#wake = wake;
  }

  /** The number of syncs started so far. */
  get syncs(): number {
    return this.#syncs;
  }

  /** Schedules a flush at the end of the turn. One call per flush is enough. */
  mark(committed: Committed): void {
    if (this.#dirty.push(committed) === 1) {
      this.#wake();
    }
  }

  /** Flushes a large batch before the turn ends, so that its sync runs while more data arrives. */
  soon(committed: Committed): void {
    const flushed = Promise.resolve().then(() => committed.flush());
    flushed.catch((error: unknown) => {
      // A bug must end the process, so rethrow it outside the promise.
      this.#timers.endOfTurn(() => {
        throw error;
      });
    });
  }

  countSync(): void {
    this.#syncs++;
  }

  /** Schedules a periodic sync for data that was written without one. */
  syncLater(committed: Committed): void {
    this.#unsynced.add(committed);
    this.#timer ??= this.#timers.after(this.#intervalMillis, () => {
      this.#timer = null;
      this.#syncAll();
    });
  }

  /** Cancels the scheduled flush and sync of a log or journal that has closed or failed. */
  forget(committed: Committed): void {
    this.#unsynced.delete(committed);
    const at = this.#dirty.indexOf(committed);
    if (at >= 0) {
      this.#dirty.splice(at, 1);
    }
  }

  commitTurn(): void {
    if (this.#dirty.length === 0) {
      return;
    }
    const dirty = this.#dirty;
    this.#dirty = [];
    for (const committed of dirty) {
      committed.flush();
    }
  }

  /** Flushes, in the middle of a turn, those with `commitsInParts`. The others wait for the end of the turn, to share a sync. */
  commitPart(): void {
    const dirty = this.#dirty;
    this.#dirty = [];
    for (const committed of dirty) {
      if (committed.commitsInParts) {
        committed.flush();
      } else {
        this.#dirty.push(committed);
      }
    }
  }

  close(): void {
    this.#timer?.[Symbol.dispose]();
    this.#timer = null;
  }

  #syncAll(): void {
    const unsynced = [...this.#unsynced];
    this.#unsynced.clear();
    for (const committed of unsynced) {
      committed.syncWritten();
    }
  }
}
