// Preallocates space by writing zeros after the records of a log that is synced every few messages.
// A sync that only overwrites zeros does not have to update the file's length, and takes about half
// as long.

import { lengthOfAll } from "../../base/lists.ts";
import { DiskError } from "../../base/server-error.ts";
import type { DiskFile } from "../../ports/disk.ts";

/**
 * For a larger batch, syncing the data takes longer than updating the file's length, so nothing is
 * preallocated.
 */
const maxBatchBytes = 32 * 1024;
/** Batches count as frequent after this many, each within `soonMillis` of the previous one. */
const minBatches = 8;
const soonMillis = 250;
/** On a slow device, a gap of this many waits is short too: a log's new segment causes one. */
const soonWaits = 32;
const firstStep = 16 * 1024;
const maxStep = 256 * 1024;

const zeros: Uint8Array = new Uint8Array(maxStep);

/** Returns `length` zeros, as views of one shared buffer. */
export function zeroParts(length: number): readonly Uint8Array[] {
  return Array.from({ length: Math.ceil(length / maxStep) }, (_, at) =>
    zeros.subarray(0, length - at * maxStep),
  );
}

/** Detects a file that is synced frequently. */
export class BatchPace {
  #batches = 0;
  #lastMillis = 0;

  get isFrequent(): boolean {
    return this.#batches >= minBatches;
  }

  note(nowMillis: number, deviceLatencyMillis = 0): void {
    const maxGapMillis = Math.max(soonMillis, soonWaits * deviceLatencyMillis);
    this.#batches = nowMillis - this.#lastMillis < maxGapMillis ? this.#batches + 1 : 1;
    this.#lastMillis = nowMillis;
  }

  reset(): void {
    this.#batches = 0;
  }
}

export class WriteAhead {
  /** The end of the preallocated zeros, or 0 if there are none. */
  #fileEnd = 0;
  readonly #pace: BatchPace = new BatchPace();
  #step = firstStep;

  /**
   * Writes a batch at offset `offset`, followed by zeros if that is worthwhile. Throws DiskError.
   */
  write(file: DiskFile, parts: readonly Uint8Array[], offset: number, nowMillis: number): void {
    const length = lengthOfAll(parts);
    const end = offset + length;
    const ahead = this.#plan(nowMillis, end, length);
    if (ahead > 0) {
      try {
        file.writeAll([...parts, zeros.subarray(0, ahead)], offset);
        this.#fileEnd = end + ahead;
        this.#step = Math.min(maxStep, this.#step * 2);
        return;
      } catch (failure) {
        if (!(failure instanceof DiskError)) {
          throw failure;
        }
        // The disk may still have space for the records alone.
      }
    }
    file.writeAll(parts, offset);
  }

  /** Truncates the preallocated zeros. Throws DiskError. */
  cut(file: DiskFile, end: number): void {
    if (this.#fileEnd > end) {
      file.truncate(end);
    }
    this.#fileEnd = 0;
    this.#step = firstStep;
  }

  /** Returns the number of zeros to write after a batch that ends at `end`. */
  #plan(nowMillis: number, end: number, batchBytes: number): number {
    this.#pace.note(nowMillis);
    if (batchBytes > maxBatchBytes) {
      this.#pace.reset();
    }
    return end > this.#fileEnd && this.#pace.isFrequent ? this.#step : 0;
  }
}
