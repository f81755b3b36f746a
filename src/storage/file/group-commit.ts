// Implements group commit: each changed log or journal registers here and is flushed at the end of
// the turn, with one write and one sync for all its changes. Changes made during a sync wait for
// the next one. If many have small changes, they share one sync of the redo log instead. This
// module is independent of file formats.

import { Histogram } from "../../base/histogram.ts";
import { backgroundCause, type LoadCause, loadKind } from "../../base/load-cause.ts";
import { Timer } from "../../base/timer.ts";
import type { DiskQueue } from "../../ports/disk.ts";
import type { Timers } from "../../ports/timers.ts";
import type { Redo, RedoBatch } from "../redo/redo.ts";

/** A log or journal with changes to write. */
export interface Committed {
  /**
   * True if it should also be flushed in the middle of a long turn, because it needs no sync or has
   * enough data for one.
   */
  readonly commitsInParts: boolean;
  /** True if it needs a sync now, and the redo log could take the changes. */
  readonly canShareSync: boolean;
  /** True if the redo log is faster than its own file even if few others need a sync. */
  readonly prefersRedo?: boolean;
  /**
   * Writes the pending changes and starts a sync if one is required, or joins `batch` instead. Does
   * nothing while it has to wait for a running sync.
   */
  flush(batch?: RedoBatch): void;
  /** Starts a background sync of the data that was acknowledged without one. */
  syncWritten(): void;
}

export type AwaitedQueue = Pick<DiskQueue, "isStalled" | "whenWritten">;

/**
 * Histogram bounds for sync times, ranging from a write cache that ignores syncs to a failing disk.
 */
export const syncMillisBounds: readonly number[] = [
  ...[0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 10_000],
];

/** The longest delay of a write that was scheduled with `markLater`. */
export const maxWriteDelayMillis = 100;

export class GroupCommit {
  readonly syncTimes: Histogram = new Histogram(syncMillisBounds);
  /** Null if every file is synced separately. */
  redo: Redo | null = null;
  readonly #minSharers: number;
  /**
   * The logs and journals that wait until the redo log takes another batch. They are flushed
   * together afterwards.
   */
  readonly #sharers: Set<Committed> = new Set();
  /** True if the last flush of small changes used the redo log. */
  #isSharing = false;
  #runningSyncs = 0;
  readonly #wake: () => void;
  readonly #timers: Timers;
  #dirty: Committed[] = [];
  /** The work that changed each one, to which its flush is charged. */
  readonly #causes: Map<Committed, LoadCause> = new Map();
  readonly #unsynced: Set<Committed> = new Set();
  readonly #intervalMillis: number;
  readonly #timer = new Timer();
  readonly #delayed: Set<Committed> = new Set();
  readonly #delayTimer = new Timer();
  #syncs = 0;
  readonly #queue: AwaitedQueue | undefined;
  #awaitsDisk = false;

  /**
   * `intervalMillis` is how long data that was acknowledged without a sync may stay unsynced. The
   * redo log is used when `minSharers` logs and journals need a sync at the same time.
   */
  constructor(
    timers: Timers,
    intervalMillis: number,
    wake: () => void,
    minSharers: number,
    queue?: AwaitedQueue,
  ) {
    this.#queue = queue;
    this.#minSharers = minSharers;
    this.#timers = timers;
    this.#intervalMillis = intervalMillis;
    this.#wake = wake;
  }

  /** The number of syncs started so far. */
  get syncs(): number {
    return this.#syncs;
  }

  /**
   * True if the changes should wait for the end of the turn, where they will probably go to the
   * redo log.
   */
  willShare(committed: Committed): boolean {
    const isContended = this.#isSharing || this.#runningSyncs + 1 >= this.#minSharers;
    return this.redo !== null && committed.canShareSync && (isContended || prefersRedo(committed));
  }

  /** Schedules a flush at the end of the turn. One call per flush is enough. */
  mark(committed: Committed): void {
    this.#causes.set(committed, this.#timers.scheduler.load.cause);
    if (this.#dirty.push(committed) === 1) {
      this.#wake();
    }
  }

  /**
   * Like `mark`, but up to `maxWriteDelayMillis` later. For changes that are already durable
   * elsewhere.
   */
  markLater(committed: Committed): void {
    this.#delayed.add(committed);
    this.#delayTimer.ensure(this.#timers, maxWriteDelayMillis, () => {
      for (const delayed of this.#delayed) {
        this.mark(delayed);
      }
      this.#delayed.clear();
    });
  }

  /**
   * Flushes a large batch as soon as the current callback has returned. After a socket's read, its
   * sync then runs while more data arrives. After the end of a turn, the replies have been sent
   * first.
   */
  soon(committed: Committed): void {
    const { cause } = this.#timers.scheduler.load;
    const flushed = Promise.resolve().then(() =>
      this.#waitsForDisk() ? this.mark(committed) : this.#flush(committed, undefined, cause),
    );
    flushed.catch((error: unknown) => {
      // A bug must end the process, so rethrow it outside the promise.
      this.#timers.endOfTurn(() => {
        throw error;
      });
    });
  }

  onSyncStarted(): void {
    this.#syncs++;
    this.#runningSyncs++;
  }

  onSyncEnded(): void {
    this.#runningSyncs--;
  }

  /** Called when a sync of the redo log has ended. */
  onRedoIdle(): void {
    if (this.#sharers.size > 0) {
      this.#wake();
    }
  }

  /** Schedules a periodic sync for data that was written without one. */
  syncLater(committed: Committed): void {
    this.#unsynced.add(committed);
    this.#timer.ensure(this.#timers, this.#intervalMillis, () => this.#syncAll());
  }

  /** Cancels the scheduled flush and sync of a log or journal that has closed or failed. */
  forget(committed: Committed): void {
    this.#causes.delete(committed);
    this.#unsynced.delete(committed);
    this.#sharers.delete(committed);
    this.#delayed.delete(committed);
    const at = this.#dirty.indexOf(committed);
    if (at >= 0) {
      this.#dirty.splice(at, 1);
    }
  }

  commitTurn(): void {
    if (this.#waitsForDisk()) {
      return;
    }
    const { redo } = this;
    if (this.#dirty.length > 0) {
      const dirty = this.#dirty;
      this.#dirty = [];
      for (const committed of dirty) {
        if (redo !== null && committed.canShareSync) {
          this.#sharers.add(committed);
        } else {
          this.#flush(committed);
        }
      }
    }
    if (this.#sharers.size > 0 && redo?.hasRoom === true) {
      this.#flushSharers(redo);
    }
  }

  /**
   * Flushes, in the middle of a turn, those with `commitsInParts`. The others wait for the end of
   * the turn, to share a sync.
   */
  commitPart(): void {
    if (this.#waitsForDisk()) {
      return;
    }
    const dirty = this.#dirty;
    this.#dirty = [];
    for (const committed of dirty) {
      if (committed.commitsInParts && !this.willShare(committed)) {
        this.#flush(committed);
      } else {
        this.#dirty.push(committed);
      }
    }
  }

  close(): void {
    this.#delayTimer.stop();
    this.#timer.stop();
  }

  /**
   * While the disk is stalled, changes stay with their owners, whose limits suspend the publishers.
   */
  #waitsForDisk(): boolean {
    const isStalled = this.#queue?.isStalled === true;
    if (isStalled && !this.#awaitsDisk) {
      this.#awaitsDisk = true;
      this.#queue?.whenWritten(() => {
        this.#awaitsDisk = false;
        this.#wake();
      });
    }
    return isStalled;
  }

  #flushSharers(redo: Redo): void {
    const sharers = [...this.#sharers];
    this.#sharers.clear();
    const isWorthwhile =
      sharers.length + Math.max(this.#runningSyncs, redo.pendingRecords) >= this.#minSharers ||
      sharers.some(prefersRedo);
    const batch = isWorthwhile ? redo.begin() : null;
    this.#isSharing = batch !== null;
    for (const committed of sharers) {
      this.#flush(committed, batch !== null && committed.canShareSync ? batch : undefined);
    }
    if (batch !== null) {
      const { load } = this.#timers.scheduler;
      const span = load.nest(loadKind.storing, null, null);
      batch.commit();
      load.end(span);
    }
  }

  #flush(
    committed: Committed,
    batch?: RedoBatch,
    cause: LoadCause = this.#causes.get(committed) ?? backgroundCause,
  ): void {
    const { load } = this.#timers.scheduler;
    this.#causes.delete(committed);
    const span = load.nest(loadKind.storing, cause.client, cause.stream);
    committed.flush(batch);
    load.end(span);
  }

  #syncAll(): void {
    const unsynced = [...this.#unsynced];
    this.#unsynced.clear();
    for (const committed of unsynced) {
      committed.syncWritten();
    }
  }
}

function prefersRedo(committed: Committed): boolean {
  return committed.prefersRedo === true;
}
