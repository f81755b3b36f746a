// Buffers a log's unwritten records in blocks, and seals them into a single write at the end of the
// turn. It tracks their offsets in the segment; `SegmentedLog` decides when they are written and
// synced.

import { assert, required } from "../../base/assert.ts";
import type { CopyBytes } from "../../base/bytes.ts";
import type { TextBytes } from "../../base/text-bytes.ts";
import { Block } from "../block/block.ts";
import { BufferLoan } from "../block/buffer-loan.ts";
import type { Sealer } from "../crypto/sealing.ts";
import type { RewrittenTail } from "../log-tail.ts";
import type { Segment } from "../segment/segment.ts";
import type { SegmentReader } from "../segment/segment-reader.ts";
import type { SegmentTable } from "../segment/segment-table.ts";
import type { LogDeps } from "./log-deps.ts";
import {
  backLimit,
  backUnknown,
  fieldOffset,
  type MessageContent,
  maxSkippedSequences,
  maxSubjectLength,
  messageLength,
  readUint64,
  recordKind,
  recordOverhead,
  relaxedMark,
  writeChange,
  writeMessage,
} from "./record.ts";

/**
 * A replica without readers does not cache a batch of this size, so that the next one reuses
 * buffers that are still in the CPU cache.
 */
const minUncachedBytes = 64 * 1024;

interface PendingBlock {
  readonly block: Block;
  readonly entry: number;
}

/**
 * Records that have their place in a segment's file. Their blocks stay in memory until
 * `onPartsWritten`.
 */
export interface EncodedRecords {
  readonly segment: Segment;
  readonly parts: readonly Uint8Array[];
  readonly start: number;
  readonly end: number;
  readonly blocks: readonly PendingBlock[];
  /** The buffers of the parts, if they are sealed. */
  readonly loan: BufferLoan | null;
  readonly messageBytes: number;
  readonly budgetedBytes: number;
}

/** The position up to which the log was durable before a batch. */
export interface DurablePosition {
  readonly segment: number;
  readonly offset: number;
  /** True if the records that follow are acknowledged without a sync. */
  readonly isRelaxed: boolean;
}

/** The state from which writing continues. */
export interface LogEnd {
  readonly nextSequence: number;
  /** The time of the last message, even if it was removed. */
  readonly lastTimeMicros: number;
  readonly lastRestNanos: number;
  /** Data that was rewritten during recovery and still has to be synced. */
  readonly tail: RewrittenTail | null;
}

export class LogWriter {
  readonly #deps: LogDeps;
  readonly #copy: CopyBytes;
  readonly #reader: SegmentReader;
  readonly #sealer: Sealer | null;
  #segment: Segment;
  /** See `#isWorthCaching`. */
  readonly #cachesBursts: boolean;
  #wasPreviousRead = false;
  /** The block being filled, or null if the next record starts a new one. */
  #tail: Block | null = null;
  #tailEntry = 0;
  /**
   * The blocks with unwritten bytes, in the order of their entries. The tail is the last of them,
   * and only the first has written bytes.
   */
  #pending: PendingBlock[] = [];
  #markBlock: Block | null = null;
  #markOffset = 0;
  /** The size of the unwritten message records. */
  #pendingBytes = 0;
  /**
   * The size of the blocks that were begun and not written, which count towards the memory budget,
   * and the part of it that is pending.
   */
  #budgetedBytes = 0;
  #pendingBudgetedBytes = 0;
  /** The lowest sequence that the next message can have. It never decreases. */
  nextSequence: number;
  /** The time of the last message. */
  lastTimeMicros: number;
  lastRestNanos: number;

  constructor(
    deps: LogDeps,
    reader: SegmentReader,
    sealer: Sealer | null,
    segment: Segment,
    { nextSequence, lastTimeMicros, lastRestNanos }: LogEnd,
    cachesBursts: boolean,
  ) {
    this.#cachesBursts = cachesBursts;
    this.#deps = deps;
    this.#copy = deps.copyBytes;
    this.#reader = reader;
    this.#sealer = sealer;
    this.#segment = segment;
    this.nextSequence = nextSequence;
    this.lastTimeMicros = lastTimeMicros;
    this.lastRestNanos = lastRestNanos;
  }

  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** Switches to another segment. There must be no pending records. */
  moveTo(segment: Segment): void {
    assert(this.#pending.length === 0, "a segment is finished with unwritten records");
    this.endBlock();
    this.#wasPreviousRead = this.#segment.wasRead;
    this.#segment = segment;
  }

  /** Makes the next record start a new block. */
  endBlock(): void {
    this.releaseTail();
    this.#tail = null;
  }

  /** Reserves space for the sync marker at the start of a batch. */
  reserveMarker(): void {
    const offset = this.#reserve(recordOverhead);
    const block = this.#tail;
    this.#markOffset = offset;
    this.#markBlock = block;
    if (block !== null) {
      // Write a placeholder, so that readers can parse the block. `takeParts` fills in the
      // position.
      writeChange(block.bytes, block.view, offset, recordOverhead, recordKind.mark, 0, 0);
    }
  }

  /**
   * Adds a message and returns its record length. `previous` is the previous sequence on its
   * subject: 0 if none, -1 if unknown.
   */
  message(content: MessageContent, subject: TextBytes, previous: number): number {
    const { sequence, bodyStart, bodyLength, headerStart, headerLength } = content;
    assert(
      sequence >= this.nextSequence && previous < sequence,
      "messages are appended out of order",
    );
    assert(subject.length <= maxSubjectLength, "a subject is too long for its record");
    assert(bodyStart + bodyLength <= content.bodyBytes.length, "a body ends beyond its buffer");
    assert(
      headerLength === 0 || headerStart + headerLength <= content.headerBytes.length,
      "headers end beyond their buffer",
    );
    const length = messageLength(content, subject);
    const back = backTo(previous, content.sequence);
    const offset = this.#reserve(length);
    const block = this.#tail;
    if (block !== null) {
      const leftOut = Math.min(content.sequence - this.nextSequence, maxSkippedSequences);
      writeMessage(block.bytes, block.view, offset, content, subject, leftOut, back, this.#copy);
      const { heads } = this.#reader;
      if (heads.open?.addLinked(content, length, back) !== true) {
        heads.onWritten(block, offset, length);
      }
      if (block.isLarge) {
        // Compute the checksum while the data is still in the CPU cache.
        this.#sum(block);
      }
    }
    this.nextSequence = content.sequence + 1;
    this.lastTimeMicros = content.timeMicros;
    this.lastRestNanos = content.restNanos;
    this.#segment.lastSequence = content.sequence;
    this.#pendingBytes += length;
    return length;
  }

  /** Whether the last message, of this length, took the pending batch over `longBatchBytes`. */
  hasBecomeLong(length: number): boolean {
    const { longBatchBytes } = this.#deps;
    return this.#pendingBytes >= longBatchBytes && this.#pendingBytes - length < longBatchBytes;
  }

  change(kind: number, sequence: number, operand: number): void {
    const offset = this.#reserve(recordOverhead);
    const block = this.#tail;
    if (block !== null) {
      writeChange(block.bytes, block.view, offset, recordOverhead, kind, sequence, operand);
    }
  }

  /** Records that the next message has a sequence of at least `next`. */
  skip(next: number): void {
    this.nextSequence = Math.max(this.nextSequence, next);
    const offset = this.#reserve(recordOverhead);
    const block = this.#tail;
    if (block !== null) {
      const { bytes, view } = block;
      const { skipped } = recordKind;
      writeChange(bytes, view, offset, recordOverhead, skipped, next, this.lastTimeMicros);
      view.setUint16(offset + fieldOffset.restNanos, this.lastRestNanos, true);
    }
  }

  /**
   * Seals the pending records and returns the buffers to write at offset `start`. `durable` is
   * stored in the sync marker.
   */
  takeParts(start: number, durable: DurablePosition): EncodedRecords {
    if (this.#markBlock !== null) {
      const { bytes, view } = this.#markBlock;
      const { segment, offset: durableEnd } = durable;
      writeChange(
        bytes,
        view,
        this.#markOffset,
        recordOverhead,
        recordKind.mark,
        segment,
        durableEnd,
      );
      bytes[this.#markOffset + fieldOffset.tags] = durable.isRelaxed ? relaxedMark : 0;
      this.#markBlock = null;
    }
    const parts: Uint8Array[] = [];
    const loan = this.#sealer === null ? null : new BufferLoan(this.#deps.cache.buffers);
    const table = this.#table;
    let offset = start;
    for (const { block, entry } of this.#pending) {
      assert(block.written < block.used, "a pending block has nothing to write");
      const part = this.#partOf(block, loan);
      if (block.written === 0) {
        table.settle(entry, offset);
      }
      // Readers find the block at the offset in the table.
      assert(
        table.offsetOf(entry) + block.written === offset,
        "a block is not continued where it ends",
      );
      offset += part.length;
      parts.push(part);
    }
    const records = {
      segment: this.#segment,
      parts,
      start,
      end: offset,
      blocks: this.#pending,
      loan,
      messageBytes: this.#pendingBytes,
      budgetedBytes: this.#pendingBudgetedBytes,
    };
    this.#pending = [];
    this.#pendingBytes = 0;
    this.#pendingBudgetedBytes = 0;
    this.#segment.end = offset;
    table.end = offset;
    return records;
  }

  /** Lets the cache evict the blocks. No record may have been added to them since `takeParts`. */
  onPartsWritten({ segment, blocks, loan, messageBytes, budgetedBytes }: EncodedRecords): void {
    loan?.end();
    const isUnread = !(this.#cachesBursts || segment.wasRead || this.#wasPreviousRead);
    const isUncached = isUnread && messageBytes >= minUncachedBytes;
    for (const { block, entry } of blocks) {
      block.written = block.used;
      if (block === this.#tail) {
        if (this.#sealer !== null) {
          // A sealed frame cannot be extended.
          this.endBlock();
        }
      } else if (block.isGone || (isUncached && !block.isCached)) {
        segment.blocks.delete(entry);
        block.leave();
      } else {
        this.#release(segment, block, entry);
      }
    }
    this.#budgetedBytes -= budgetedBytes;
    this.#deps.budget.writeBufferBytes -= budgetedBytes;
  }

  /** Called when the unwritten blocks will never be written. */
  leaveBudget(): void {
    this.#deps.budget.writeBufferBytes -= this.#budgetedBytes;
    this.#budgetedBytes = 0;
  }

  /** Hands the tail block to the cache if it has no unwritten bytes. */
  releaseTail(): void {
    if (this.#tail !== null && !this.#tail.isPinned) {
      this.#release(this.#segment, this.#tail, this.#tailEntry);
    }
  }

  get #table(): SegmentTable {
    return required(this.#segment.table, "the active segment has no block table");
  }

  #release(segment: Segment, block: Block, entry: number): void {
    if (block.isCached) {
      return;
    }
    this.#reader.keep(segment, entry, block);
    block.onEvict = () => {
      segment.blocks.delete(entry);
      if (block === this.#tail) {
        this.#tail = null;
      }
    };
  }

  #reserve(length: number): number {
    const tail = this.#tail;
    if (tail !== null) {
      const offset = tail.reserve(length);
      if (offset >= 0) {
        tail.wasUsed = true;
        if (tail.written === offset) {
          this.#pending.push({ block: tail, entry: this.#tailEntry });
        }
        return offset;
      }
    }
    return this.#begin(length);
  }

  #begin(length: number): number {
    // A full previous block suggests a high message rate, so the next one is allocated at full
    // size.
    const isBusy = this.#tail !== null;
    const { buffers } = this.#deps.cache;
    if (this.#tail !== null && !this.#isWorthCaching(this.#tail)) {
      this.#deps.cache.makeTransient(this.#tail);
    }
    this.releaseTail();
    const block = Block.forWriting(length, isBusy, this.#sealer !== null, buffers);
    const segment = this.#segment;
    this.#tail = block;
    this.#budgetedBytes += block.bytes.length;
    this.#pendingBudgetedBytes += block.bytes.length;
    this.#deps.budget.writeBufferBytes += block.bytes.length;
    this.#tailEntry = this.#table.add(this.nextSequence, -1);
    segment.blocks.set(this.#tailEntry, block);
    this.#pending.push({ block, entry: this.#tailEntry });
    return block.reserve(length);
  }

  /**
   * A full block is cached for long if the log has readers. Without any, only the start of a burst
   * is, since a reader often follows it. A burst fills a block within one batch.
   */
  #isWorthCaching(full: Block): boolean {
    const isBurst = this.#cachesBursts && full.written === 0 && this.#deps.cache.takesBursts;
    return this.#segment.wasRead || this.#wasPreviousRead || isBurst;
  }

  /**
   * Computes the checksum of a large block. It contains a single record, so no more are added
   * afterwards.
   */
  #sum(block: Block): void {
    const { bytes, view, written, used } = block;
    this.#deps.checksum.seal(bytes, view, written, used, this.#reader.salt);
    block.isSummed = true;
  }

  #partOf(block: Block, loan: BufferLoan | null): Uint8Array {
    const { bytes, view, written, used } = block;
    const { checksum } = this.#deps;
    const { salt } = this.#reader;
    if (!block.isSummed) {
      checksum.seal(bytes, view, written, used, salt);
    }
    const part = bytes.subarray(written, used);
    if (this.#sealer === null) {
      return part;
    }
    const [first, last] = rangeOf(block, this.#segment.firstSequence);
    return checksum.frameOf(this.#sealer, part, first, last, salt, loan?.allocate);
  }
}

/** Computes the record's `back` field. */
function backTo(previous: number, sequence: number): number {
  if (previous <= 0) {
    return previous;
  }
  const back = sequence - previous;
  return back < backLimit ? back : backUnknown;
}

/**
 * Returns the first and last message sequence in a block. If it has no messages, last is below
 * first.
 */
function rangeOf(block: Block, lowest: number): readonly [number, number] {
  const at = block.findFrom(lowest);
  const end = block.findUpTo(Number.MAX_SAFE_INTEGER - 1);
  const first = at < 0 ? lowest : readUint64(block.view, at + fieldOffset.sequence);
  const last = end < 0 ? first - 1 : readUint64(block.view, end + fieldOffset.sequence);
  return [first, last];
}
