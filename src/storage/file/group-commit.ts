// One write a turn for each file that was changed, and one sync for all that was written to it: whoever changes something
// registers, the end of the turn writes. What comes while a sync runs waits for the next. It knows no format.

import { Histogram } from "../../base/histogram.ts";
import type { Timers } from "../../ports/timers.ts";

/** Something with changes to write. */
export interface Committed {
  /** Somebody waits for it, and needs no sync or has enough for one: in a long turn it is flushed more than once. */
  readonly commitsInParts: boolean;
  /** Writes what is pending and starts a sync if its promise needs one; does nothing while it must wait for one. */
  flush(): void;
  /** Syncs, in the background, what was written and promised without a sync. */
  syncWritten(): void;
}

/** From a cache that lies about it to a disk that is about to die. */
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

  /** `intervalMillis`: how long what was promised without a sync may stay without one. */
  constructor(timers: Timers, intervalMillis: number, wake: () => void) {
    this.#timers = timers;
    this.#intervalMillis = intervalMillis;
    this.#wake = wake;
  }

  /** Syncs done or under way. */
  get syncs(): number {
    return this.#syncs;
  }

  /** It will be flushed at the end of the turn. Once per flush is enough. */
  mark(committed: Committed): void {
    if (this.#dirty.push(committed) === 1) {
      this.#wake();
    }
  }

  /** What it has is worth a sync of its own, which may run while more comes in: it is flushed before the turn ends. */
  soon(committed: Committed): void {
    const flushed = Promise.resolve().then(() => committed.flush());
    flushed.catch((error: unknown) => {
      // A fault of ours must end the process, and not as a promise that nobody heeds.
      this.#timers.endOfTurn(() => {
        throw error;
      });
    });
  }

  countSync(): void {
    this.#syncs++;
  }

  /** It has written what is not synced. */
  syncLater(committed: Committed): void {
    this.#unsynced.add(committed);
    this.#timer ??= this.#timers.after(this.#intervalMillis, () => {
      this.#timer = null;
      this.#syncAll();
    });
  }

  /** It has nothing unsynced any more, or never will. */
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

  /** In the middle of a turn: those write for which that is worth it; the others wait for its end, to share a sync. */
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
