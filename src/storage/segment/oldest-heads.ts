// Reads the heads of a log's oldest records in bulk, just before a limit or a purge removes them. One system call then replaces the
// loading and caching of many blocks whose payloads no reader wants. A log that has needed this keeps the heads of its new records,
// if it is short enough, so that their eviction reads nothing.

import { blockBytes } from "../block/block.ts";
import type { LogDeps } from "../log/log-deps.ts";
import { fieldOffset, readUint64, recordKind } from "../log/record.ts";
import { ReadAhead } from "./read-ahead.ts";
import { RecordHeads } from "./record-heads.ts";
import type { Segment } from "./segment.ts";

/** Heads are read up to this many sequences after the log's first message. */
export const maxHeadsAhead = 2048;
/** With more messages in a block, loading the block costs less than copying their heads. */
const maxMessagesPerBlock = 32;
/** Shorter records share their block with so many others that reading it costs less than keeping their heads. */
const minKeptRecordBytes = 512;
/** The space that a kept head is assumed to take in the cache. Its array grows by doubling, and is freed only with the whole segment. */
const keptHeadBytes = 200;

export class OldestHeads {
  /** Null before the first read, and after the cache has evicted them. */
  heads: RecordHeads | null = null;
  /** The sequences below this one have been read or skipped. */
  end = 0;
  readonly #deps: LogDeps;
  /** New records below this sequence will be evicted soon enough for their heads to stay cached. 0 until an eviction has had to read. */
  #keptBelow = 0;

  constructor(deps: LogDeps) {
    this.#deps = deps;
  }

  /** Whether the head of a record that is being written should be kept for its eviction. */
  wants(sequence: number, length: number): boolean {
    return sequence < this.#keptBelow && length >= minKeptRecordBytes;
  }

  /**
   * Reads heads of one segment from `from` towards `last`, and drops those below `first`. Returns whether `end` has advanced. A disk
   * error or damage only ends the reading, and is handled when the message itself is removed.
   */
  read(segment: Segment, first: number, from: number, last: number, salt: bigint): boolean {
    const { table, heads } = segment;
    const keptBelow = first + Math.floor(this.#deps.cache.heads.limitBytes / keptHeadBytes);
    if (this.#keptBelow > 0 && heads !== null && heads.find(from) >= 0) {
      this.#keptBelow = keptBelow;
      return false;
    }
    if (table === null || !ReadAhead.suits(segment, 0)) {
      return false;
    }
    const lastEntry = table.find(last);
    let entry = Math.max(0, table.find(from));
    while (entry < lastEntry && segment.blocks.has(entry)) {
      entry++;
    }
    const blocks = lastEntry + 1 - entry;
    const bytes = blocks < 2 ? 0 : table.endOf(lastEntry) - table.offsetOf(entry);
    const hasLongRecords = heads?.hasLongRecords === true || bytes > blocks * blockBytes;
    if (
      bytes <= 0 ||
      hasLongRecords ||
      last - table.firstOf(entry) > blocks * maxMessagesPerBlock
    ) {
      return false;
    }
    const records = new ReadAhead(this.#deps);
    records.addUncached(segment, table, entry, bytes, salt);
    this.#keep(records, first);
    this.#keptBelow = keptBelow;
    return this.end > from;
  }

  forget(): void {
    if (this.heads !== null) {
      this.#deps.cache.heads.remove(this.heads);
    }
    this.heads = null;
    this.end = 0;
  }

  #keep(records: ReadAhead, first: number): void {
    const { bytes, view, end } = records;
    const { cache, copyBytes } = this.#deps;
    const heads = this.heads ?? new RecordHeads(() => this.forget());
    cache.heads.remove(heads);
    heads.removeBelow(first);
    for (let at = 0; at < end; at += view.getInt32(at, true)) {
      const sequence = readUint64(view, at + fieldOffset.sequence);
      if (bytes[at + fieldOffset.kind] === recordKind.message && sequence >= this.end) {
        if (heads.isFull) {
          heads.grow();
        }
        heads.add(records, at, copyBytes);
        this.end = sequence + 1;
      }
    }
    this.heads = heads;
    cache.heads.add(heads);
  }
}
