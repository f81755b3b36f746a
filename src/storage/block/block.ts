// Implements a block: a run of whole records of a segment, which is the unit of reading, writing
// and caching. It looks up its messages by sequence.

import { fieldOffset, readUint64, recordKind } from "../log/record.ts";
import type { BlockBuffers } from "./block-buffers.ts";
import type { Cached } from "./block-cache.ts";

/**
 * The target size of a block, and so the amount read to load one message. A longer record gets a
 * separate block.
 */
export const blockBytes: number = 8 * 1024;
/**
 * The target size of a sealed block. Compression and encryption are more efficient on larger runs.
 */
export const sealedBlockBytes: number = 64 * 1024;

const noBytes: Uint8Array<ArrayBuffer> = new Uint8Array(0);
const noView: DataView = new DataView(noBytes.buffer);
const noSequences: Float64Array = new Float64Array(0);
const noOffsets: Uint32Array = new Uint32Array(0);
const firstCapacity = 1024;
/** The approximate memory use of a block's object, views and tables. */
const blockOverhead = 400;

export class Block implements Cached {
  bytes: Uint8Array<ArrayBuffer>;
  view: DataView;
  /** The number of bytes that contain records. */
  used: number;
  /** The number of those bytes that have been written to the file. */
  written: number;
  wasUsed = true;
  cachedBytes = 0;
  cacheSlot = -1;
  /** True if the block is a single long, unsealed record. */
  readonly isLarge: boolean;
  isTransient: boolean;
  /**
   * True if the bytes have the same layout as in the file, so that their offsets can be used for
   * writes.
   */
  isAsOnDisk = true;
  /** True if unreadable records were omitted. */
  isDamaged = false;
  /** True if the checksums of the unwritten records have been computed. */
  isSummed = false;
  /** True once the block has been added to the cache. */
  isCached = false;
  /** True after eviction. A caller with a reference to this block must look it up again. */
  isGone = false;
  /** Called when the cache evicts the block. */
  onEvict: (() => void) | null = null;
  #sequences: Float64Array = noSequences;
  #offsets: Uint32Array = noOffsets;
  #count = 0;
  /** The first message's sequence, and the number of messages that follow from it without a gap. */
  #firstSequence = 0;
  #denseCount = 0;
  #indexed = 0;
  /** The size up to which the block can grow. */
  readonly #max: number;
  readonly #buffers: BlockBuffers | null;

  private constructor(
    bytes: Uint8Array<ArrayBuffer>,
    used: number,
    max: number,
    isLarge: boolean,
    buffers: BlockBuffers | null,
  ) {
    this.#max = max;
    this.isLarge = isLarge;
    this.isTransient = isLarge;
    this.#buffers = buffers;
    this.bytes = bytes;
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.used = used;
    this.written = used;
  }

  /** Creates an empty block for writing, whose buffer grows on demand. */
  static forWriting(
    length: number,
    isBusy: boolean,
    isSealed: boolean,
    buffers: BlockBuffers,
  ): Block {
    const max = Math.max(length, isSealed ? sealedBlockBytes : blockBytes);
    const isSmall = !isBusy && length <= firstCapacity;
    return new Block(
      isSmall ? new Uint8Array(firstCapacity) : buffers.take(max),
      0,
      max,
      !isSealed && length > blockBytes,
      buffers,
    );
  }

  /**
   * Wraps verified records in the first `used` bytes. If `buffers` is null, the bytes are left to
   * the garbage collector.
   */
  static of(bytes: Uint8Array<ArrayBuffer>, used: number, buffers: BlockBuffers | null): Block {
    return new Block(bytes, used, used, buffers !== null && used > blockBytes, buffers);
  }

  /** Like `of`, for records that were opened or gathered, and so differ from the file. */
  static ofOpened(
    bytes: Uint8Array<ArrayBuffer>,
    used: number,
    buffers: BlockBuffers | null,
  ): Block {
    const block = new Block(bytes, used, used, false, buffers);
    block.isAsOnDisk = false;
    return block;
  }

  get isPinned(): boolean {
    return this.written < this.used;
  }

  /** Computes the size that the cache charges for this block. */
  measure(): number {
    this.cachedBytes = this.bytes.length + blockOverhead;
    return this.cachedBytes;
  }

  evict(): void {
    this.onEvict?.();
    this.leave();
  }

  /** Marks the block as evicted and releases its buffer, unless it has unwritten records. */
  leave(): void {
    this.isGone = true;
    if (this.isPinned) {
      return;
    }
    this.#buffers?.give(this.bytes);
    // Another block may soon reuse the buffer, so it must not be readable through this one.
    this.bytes = noBytes;
    this.view = noView;
  }

  /** Reserves space for a record and returns its offset, or -1 if it needs another block. */
  reserve(length: number): number {
    const offset = this.used;
    const end = offset + length;
    if (end > this.#max) {
      return -1;
    }
    if (end > this.bytes.length) {
      this.#grow(end);
    }
    this.used = end;
    return offset;
  }

  /** Returns the offset of a message, even an erased one, or -1 if it is not in this block. */
  find(sequence: number): number {
    // Reading `#sequences` would often be a cache miss.
    const distance = sequence - this.#firstSequence;
    if (distance >= 0 && distance < this.#denseCount) {
      return (this.#offsets[distance | 0] ?? -1) | 0;
    }
    const index = this.#lowerBound(sequence);
    return index < this.#count && this.#sequences[index] === sequence
      ? (this.#offsets[index] ?? -1)
      : -1;
  }

  /**
   * Returns the offset of the first message at or after `sequence`, or -1 if this block has none.
   */
  findFrom(sequence: number): number {
    const index = this.#lowerBound(sequence);
    return index < this.#count ? (this.#offsets[index] ?? -1) : -1;
  }

  /**
   * Returns the offset of the last message at or before `sequence`, or -1 if this block has none.
   */
  findUpTo(sequence: number): number {
    const index = this.#lowerBound(sequence + 1) - 1;
    return index >= 0 ? (this.#offsets[index] ?? -1) : -1;
  }

  #lowerBound(sequence: number): number {
    if (this.#indexed < this.used) {
      this.#index();
    }
    const sequences = this.#sequences;
    // Without gaps in the sequences, the position follows directly.
    const distance = sequence - (sequences[0] ?? 0);
    if (distance >= 0 && distance < this.#count) {
      // Convert to int32, so that the JIT uses an integer index.
      const guess = distance | 0;
      if (sequences[guess] === sequence) {
        return guess;
      }
    }
    let low = 0;
    let high = this.#count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((sequences[middle] ?? 0) < sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }

  #index(): void {
    const { bytes, view, used } = this;
    let at = this.#indexed;
    if (at === 0) {
      // Estimate the record count from the first record, since those in one block usually have
      // similar sizes.
      this.#resize(Math.ceil(this.#max / Math.max(1, view.getUint32(0, true))) + 1);
    }
    while (at < used) {
      const kind = bytes[at + fieldOffset.kind];
      if (kind === recordKind.message || kind === recordKind.erased) {
        this.#note(readUint64(view, at + fieldOffset.sequence), at);
      }
      at += view.getInt32(at, true);
    }
    this.#indexed = at;
  }

  #note(sequence: number, offset: number): void {
    if (this.#count === this.#offsets.length) {
      this.#resize(this.#count * 2);
    }
    if (this.#count === 0) {
      this.#firstSequence = sequence;
    }
    if (this.#denseCount === this.#count && sequence === this.#firstSequence + this.#count) {
      this.#denseCount++;
    }
    this.#sequences[this.#count] = sequence;
    this.#offsets[this.#count] = offset;
    this.#count++;
  }

  #resize(capacity: number): void {
    const sequences = new Float64Array(capacity);
    sequences.set(this.#sequences);
    this.#sequences = sequences;
    const offsets = new Uint32Array(capacity);
    offsets.set(this.#offsets);
    this.#offsets = offsets;
  }

  #grow(min: number): void {
    const length = Math.min(this.#max, Math.max(min, this.bytes.length * 4));
    const bytes =
      length < blockBytes || this.#buffers === null
        ? new Uint8Array(length)
        : this.#buffers.take(length);
    bytes.set(this.bytes.subarray(0, this.used));
    this.#buffers?.give(this.bytes);
    this.bytes = bytes;
    this.view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }
}
