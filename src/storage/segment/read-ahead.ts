// Gathers the records of consecutive blocks into one buffer, for a reader that processes many
// messages at once. Blocks that are not cached are read with one system call and are not added to
// the cache, so a replay does not evict the blocks of other streams.

import { messageOrRethrow } from "../../base/server-error.ts";
import { readAheadBytes } from "../block/block-buffers.ts";
import type { LogDeps } from "../log/log-deps.ts";
import type { ColdMode } from "./cold-reads.ts";
import type { Segment } from "./segment.ts";
import type { SegmentTable } from "./segment-table.ts";

/**
 * Copies the records of a segment's blocks to the end of a buffer. It stops at the first record
 * that it cannot verify.
 */
export class ReadAhead {
  /** The end of the records in the buffer. */
  end = 0;
  readonly bytes: Uint8Array;
  readonly view: DataView;
  readonly #deps: LogDeps;
  readonly #mode: ColdMode;

  /** Unless the mode is "blocking", the records also end where the page cache has no more. */
  constructor(deps: LogDeps, mode: ColdMode = "blocking") {
    this.#mode = mode;
    const bytes = deps.cache.buffers.scratch;
    this.#deps = deps;
    this.bytes = bytes;
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  /**
   * Whether a segment's file contains its records as they are, and a first block with this many
   * bytes leaves space for others.
   */
  static suits(segment: Segment, firstBytes: number): boolean {
    const isPlain = !segment.isSealed && !segment.isDamaged && segment.restored === null;
    return isPlain && firstBytes < readAheadBytes / 2;
  }

  /** Appends a range of verified records, for which there must be space. */
  add(from: Uint8Array, start: number, end: number): void {
    this.bytes.set(from.subarray(start, end), this.end);
    this.end += end - start;
  }

  /**
   * Appends the blocks after the one that contains `sequence`, until the buffer has `wantedBytes`,
   * is full or has the segment's last block. It never throws: the caller's next ordinary read finds
   * the disk error or the damage, and handles it.
   */
  addBlocksAfter(segment: Segment, sequence: number, wantedBytes: number, salt: bigint): void {
    const { table } = segment;
    if (table === null) {
      return;
    }
    let entry = table.find(sequence) + 1;
    while (entry > 0 && entry < table.count && this.end < wantedBytes) {
      const block = segment.blocks.get(entry);
      if (block === undefined) {
        entry = this.addUncached(segment, table, entry, wantedBytes, salt);
      } else if (this.end + block.used <= this.bytes.length) {
        this.add(block.bytes, 0, block.used);
        entry++;
      } else {
        return;
      }
    }
  }

  /**
   * Reads uncached blocks from `first` on. Returns the entry after them, or 0 if nothing more can
   * be added. With `passesCached`, only an unwritten block ends them.
   */
  addUncached(
    segment: Segment,
    table: SegmentTable,
    first: number,
    wantedBytes: number,
    salt: bigint,
    passesCached = false,
  ): number {
    const { bytes, end } = this;
    const offset = table.offsetOf(first);
    let next = first;
    let length = 0;
    while (next < table.count && end + length < wantedBytes) {
      const cached = segment.blocks.get(next);
      if (cached !== undefined && (cached.isPinned || !passesCached)) {
        break;
      }
      const longer = table.endOf(next) - offset;
      if (offset < 0 || end + longer > bytes.length) {
        break;
      }
      length = longer;
      next++;
    }
    if (length <= 0) {
      return 0;
    }
    try {
      const count =
        this.#mode === "blocking"
          ? this.#deps.files.read(segment.path, bytes, end, length, offset)
          : this.#deps.coldReads.readCached(segment, bytes, end, length, offset);
      this.end = this.#deps.checksum.check(bytes, this.view, end, end + count, salt);
    } catch (failure) {
      messageOrRethrow(failure);
    }
    return this.end === end + length ? next : 0;
  }
}
