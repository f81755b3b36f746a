// Decides whether a single busy log should go through the redo log. That costs a second write of
// its data, and saves waiting for the previous sync and for the file system's journal.

import { maxSharedWriteBytes } from "../redo/redo.ts";
import { minOverlapMillis } from "../wal/device-pace.ts";
import type { LogDeps } from "./log-deps.ts";
import type { LogSync } from "./log-sync.ts";

/** A log with more unacknowledged bytes is taking a bulk load, which is written once. */
const maxUnacknowledgedBytes = 1536 * 1024;
/**
 * Like `maxUnacknowledgedBytes`, but for each millisecond of latency. A volume with 125 MB/s
 * transfers this much in the two waits that are saved.
 */
const bytesPerMilli = 256 * 1024;
/**
 * Until the device's latency has been measured, a sync of the log is assumed to take this many
 * times as long.
 */
const waitsPerSync = 4;
/**
 * A log prefers the redo log after this many batches that would have gained from it, each within
 * `memoryMillis` of the last.
 */
const minGainingBatches = 4;
/** A bulk load is remembered for the same time. */
const memoryMillis = 1000;

export class RedoPreference {
  readonly #deps: LogDeps;
  readonly #sync: LogSync;
  #hasMetSync = false;
  #gainingBatches = 0;
  #gainMillis = Number.NEGATIVE_INFINITY;
  #bulkMillis = Number.NEGATIVE_INFINITY;

  constructor(deps: LogDeps, sync: LogSync) {
    this.#deps = deps;
    this.#sync = sync;
  }

  appliesTo(batchBytes: number): boolean {
    return (
      this.#gainingBatches >= minGainingBatches &&
      batchBytes <= this.#maxBytes &&
      this.#sync.lastMillis >= minOverlapMillis &&
      this.#deps.group.redo?.isLatencyBound === true
    );
  }

  get #maxBytes(): number {
    const millis = this.#deps.group.redo?.baseMillis ?? this.#sync.lastMillis / waitsPerSync;
    return Math.min(maxUnacknowledgedBytes, Math.max(minOverlapMillis, millis) * bytesPerMilli);
  }

  onBatchBegun(): void {
    this.#hasMetSync = this.#sync.isRunning;
  }

  /** Records a batch that was written to this range of the segment. */
  onWritten(segment: number, start: number, end: number): void {
    const nowMillis = this.#deps.clock.monotonicMillis();
    if (end - (this.#sync.segment === segment ? this.#sync.offset : 0) > this.#maxBytes) {
      this.#bulkMillis = nowMillis;
    }
    if (
      nowMillis - this.#gainMillis > memoryMillis ||
      nowMillis - this.#bulkMillis < memoryMillis
    ) {
      this.#gainingBatches = 0;
    }
    // A small batch that meets no running sync overwrites zeros in its own file, which is just as
    // fast.
    if (this.#hasMetSync || end - start > maxSharedWriteBytes) {
      this.#gainingBatches++;
      this.#gainMillis = nowMillis;
    }
  }
}
