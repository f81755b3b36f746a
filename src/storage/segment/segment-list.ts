// Keeps a log's segments in order and finds the block that contains a message. The last block found
// is remembered, so sequential reads need no lookup.

import { assert } from "../../base/assert.ts";
import { messageOrRethrow } from "../../base/server-error.ts";
import { Block } from "../block/block.ts";
import type { Records } from "../block/single-record.ts";
import type { ColdMode } from "./cold-reads.ts";
import type { Segment } from "./segment.ts";
import type { SegmentReader } from "./segment-reader.ts";

/** The approximate memory use of a segment's objects. */
const segmentBytes = 300;
/** The first sequence advances by this much between two looks for blocks without live messages. */
const evictionStep = 16;
const none: readonly Segment[] = [];

export class SegmentList {
  /** By ascending number. The ranges from `number` to `lastNumber` do not overlap. */
  readonly segments: Segment[];
  readonly reader: SegmentReader;
  /** The block that was read last, and the sequence range that it covers. */
  #hint: Block | null = null;
  #hintFirst = 0;
  #hintEnd = 0;
  /** The blocks of the first segment's table before this entry have been evicted. */
  #evictedEntries = 0;
  #evictedSegment: Segment | null = null;
  #evictedBelow = 0;

  constructor(segments: Segment[], reader: SegmentReader) {
    this.segments = segments;
    this.reader = reader;
  }

  get last(): Segment | undefined {
    return this.segments[this.segments.length - 1];
  }

  /** The total size of the live records. */
  get liveBytes(): number {
    return this.segments.reduce((sum, segment) => sum + segment.liveBytes, 0);
  }

  get memoryBytes(): number {
    return this.segments.length * segmentBytes;
  }

  /** Resets the live counts of all segments to zero. */
  uncountAll(): void {
    for (const segment of this.segments) {
      segment.live = 0;
      segment.liveBytes = 0;
    }
  }

  /**
   * Returns the only block that can contain the sequence, or null if there is none. Throws
   * DiskError or `coldRead`.
   */
  blockOf(sequence: number, mode: ColdMode = "blocking"): Block | null {
    const hint = this.#hintFor(sequence);
    if (hint !== null) {
      return hint;
    }
    const segment = this.segmentOf(sequence);
    if (segment === null) {
      return null;
    }
    const restored = restoredBlock(segment, sequence);
    if (restored !== null) {
      return restored;
    }
    const table = this.reader.table(segment, mode);
    const entry = table.find(sequence);
    if (entry < 0) {
      return null;
    }
    const block = this.reader.block(segment, entry, mode);
    const isLast = entry + 1 === table.count;
    // Do not remember the block being filled: its range grows, and another block may follow it.
    this.#hint = (isLast && segment === this.last) || segment.restored !== null ? null : block;
    this.#hintFirst = table.firstOf(entry);
    this.#hintEnd = isLast ? segment.lastSequence + 1 : table.firstOf(entry + 1);
    return block;
  }

  /**
   * Like `blockOf`, for a message whose neighbours are unlikely to be read. The result is valid
   * until the next call on any log.
   */
  isolatedRecord(sequence: number): Records | null {
    const segment = this.#hintFor(sequence) === null ? this.segmentOf(sequence) : null;
    return (segment && this.reader.singleRecord(segment, sequence)) ?? this.blockOf(sequence);
  }

  /** Throws `coldRead` if removing the message would wait for the disk. Also throws DiskError. */
  probe(sequence: number): void {
    const segment = this.reader.heads.find(sequence) === null ? this.segmentOf(sequence) : null;
    if (segment !== null && !this.reader.probeSingle(segment, sequence)) {
      this.blockOf(sequence, "background");
    }
  }

  /**
   * Tries to have the messages from the log's first one up to `last` in memory, at least their
   * heads. Never throws.
   */
  prepareHeads(first: number, last: number): void {
    const { heads, salt } = this.reader;
    for (
      let from = Math.max(first, heads.preparedBelow);
      from <= last;
      from = heads.preparedBelow
    ) {
      const segment = this.segmentOf(from);
      if (segment === null) {
        return;
      }
      const loadedBelow = this.loadUncachedHeads(from);
      if (loadedBelow > from) {
        heads.preparedBelow = loadedBelow;
      } else {
        heads.prepare(segment, from, salt);
      }
    }
  }

  /**
   * Like `SegmentReader.loadHeads`, unless the message's block is cached. Never throws: a disk
   * error is handled when the message itself is read.
   */
  loadUncachedHeads(from: number): number {
    const segment = this.segmentOf(from);
    if (segment === null || segment.blocks.has(segment.table?.find(from) ?? -1)) {
      return from;
    }
    try {
      return this.reader.loadHeads(segment, from, "blocking");
    } catch (failure) {
      messageOrRethrow(failure);
      return from;
    }
  }

  /**
   * Like `blockOf`, but does not add the block to the cache. `read` names the reader's method.
   * Throws DiskError.
   */
  uncachedBlockOf(
    sequence: number,
    read: "uncached" | "borrowed" = "uncached",
    mode: ColdMode = "blocking",
  ): Block | null {
    const segment = this.segmentOf(sequence);
    if (segment === null) {
      return null;
    }
    const restored = restoredBlock(segment, sequence);
    const entry = restored === null ? this.reader.table(segment, mode).find(sequence) : -1;
    return entry < 0 ? restored : this.reader[read](segment, entry, mode);
  }

  /** The first sequence of the segment after this one; Infinity for the last segment. */
  sequenceAfter(segment: Segment): number {
    const next = this.segments[this.segments.indexOf(segment) + 1];
    return next?.firstSequence ?? Number.POSITIVE_INFINITY;
  }

  segmentOf(sequence: number): Segment | null {
    const { segments } = this;
    const { last } = this;
    if (last === undefined || sequence >= last.firstSequence) {
      return last ?? null;
    }
    let low = 0;
    let high = segments.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((segments[middle]?.firstSequence ?? 0) <= sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return segments[low - 1] ?? null;
  }

  add(segment: Segment): void {
    this.segments.push(segment);
    this.#hint = null;
  }

  /**
   * Removes and returns the leading segments without live messages. The last segment always stays.
   */
  takeEmptyHead(): readonly Segment[] {
    const { segments } = this;
    let count = 0;
    while (count < segments.length - 1 && segments[count]?.live === 0) {
      count++;
    }
    return count === 0 ? none : this.takeHead(count);
  }

  takeHead(count: number): readonly Segment[] {
    this.#hint = null;
    this.reader.heads.forgetBelow(this.segments[count]?.firstSequence ?? 0);
    return this.segments.splice(0, count);
  }

  /**
   * Evicts the cached blocks whose messages are all below `first`. A queue would otherwise fill the
   * cache with them.
   */
  evictBelow(first: number): void {
    const segment = this.segments[0];
    this.reader.heads.forgetBelow(first);
    if (first < this.#evictedBelow + evictionStep || !segment?.table) {
      return;
    }
    const end = segment.table.find(first);
    for (
      let entry = segment === this.#evictedSegment ? this.#evictedEntries : 0;
      entry < end;
      entry++
    ) {
      this.reader.evict(segment, entry);
    }
    this.#evictedBelow = first;
    this.#evictedSegment = segment;
    this.#evictedEntries = Math.max(end, 0);
  }

  /** Evicts all cached blocks that have been written. */
  evictAll(): void {
    for (const segment of this.segments) {
      for (const entry of segment.blocks.keys()) {
        this.reader.evict(segment, entry);
      }
    }
  }

  /** Replaces consecutive segments with one. */
  replace(sources: readonly Segment[], by: Segment): void {
    const [first] = sources;
    const at = first === undefined ? -1 : this.segments.indexOf(first);
    assert(at >= 0, "a segment to replace is not in the list");
    this.segments.splice(at, sources.length, by);
    this.#hint = null;
  }

  /** Clears the remembered block, after blocks have changed or were read while incomplete. */
  forgetHint(): void {
    this.#hint = null;
  }

  #hintFor(sequence: number): Block | null {
    const hint = this.#hint;
    if (hint === null || sequence < this.#hintFirst || sequence >= this.#hintEnd || hint.isGone) {
      return null;
    }
    hint.wasUsed = true;
    return hint;
  }
}

function restoredBlock(segment: Segment, sequence: number): Block | null {
  const record = segment.restored?.get(sequence);
  if (record === undefined) {
    return null;
  }
  const block = Block.of(record, record.length, null);
  block.isAsOnDisk = false;
  return block;
}
