// Manages the blocks of a memory store in sequence order: allocates them as messages arrive, and
// compacts or releases them as messages are removed. It locates records; the store does the
// filtering and accounting.

import { assert } from "../../../base/assert.ts";
import type { CopyBytes } from "../../../base/bytes.ts";
import type { TextBytes } from "../../../base/text-bytes.ts";
import type { MessageContent } from "../../../storage/log/record.ts";
import type {} from "../message-store.ts";
import { type BlockSlabs, fullBlockBytes } from "./block-slabs.ts";
import { MemoryBlock } from "./memory-block.ts";

/** The first block starts small, because most streams are small. */
const firstBlockBytes = 1024;
/** A message of this size always starts a new block. */
const largeMessageBytes = fullBlockBytes / 4;
/** A gap of this many sequences starts a new block, since each skipped sequence takes a slot. */
const maxSkippedSequences = 64;
/** A block with no more dead bytes than this is not compacted. */
const smallHoles = 4096;
/** The maximum sequence range of one block. */
const maxDistance = 2 ** 31;

export class MemoryBlocks {
  readonly #copyBytes: CopyBytes;
  readonly #slabs: BlockSlabs;
  #blocks: MemoryBlock[] = [];
  /** The index of the block that was found last. */
  #hint = 0;

  constructor(copyBytes: CopyBytes, slabs: BlockSlabs) {
    this.#copyBytes = copyBytes;
    this.#slabs = slabs;
  }

  get count(): number {
    return this.#blocks.length;
  }

  /** The memory use in addition to the live records. */
  get overheadBytes(): number {
    let bytes = 64;
    for (const block of this.#blocks) {
      bytes += block.overheadBytes + block.capacityBytes - block.usedBytes + block.deadBytes;
    }
    return bytes;
  }

  /** See `MemoryBlock.append` for `previous` and `next`. */
  append(message: MessageContent, subject: TextBytes, previous: number, next: number): void {
    this.#blockFor(message, subject).append(message, subject, previous, next, this.#copyBytes);
  }

  /** Returns the only block that can contain the sequence, or null if there is none. */
  blockOf(sequence: number): MemoryBlock | null {
    const hinted = this.#blocks[this.#hint];
    if (hinted !== undefined && sequence >= hinted.first && sequence < hinted.end) {
      return hinted;
    }
    const index = this.#indexOf(sequence);
    const block = this.#blocks[index];
    if (block === undefined) {
      return null;
    }
    this.#hint = index;
    return block;
  }

  /** Removes a record. `firstPresent` is the store's first sequence after the removal. */
  drop(sequence: number, erases: boolean, firstPresent: number): void {
    const block = this.blockOf(sequence);
    const at = block?.find(sequence) ?? -1;
    assert(block !== null && at >= 0, "the message to drop has no record");
    block.drop(sequence, at, erases);
    this.#shrink(this.#hint, block, firstPresent);
  }

  /** Removes the store's oldest records, which begin with `from`. */
  dropBelow(from: number, firstPresent: number): void {
    const blocks = this.#blocks;
    let count = 0;
    while ((blocks[count]?.end ?? Number.POSITIVE_INFINITY) <= firstPresent) {
      count++;
    }
    for (const { words } of count === 0 ? [] : blocks.splice(0, count)) {
      this.#slabs.leave(words);
    }
    this.#hint = 0;
    const block = blocks[0];
    if (block !== undefined) {
      block.dropRange(from, firstPresent);
      this.#shrink(0, block, firstPresent);
    }
  }

  #shrink(index: number, block: MemoryBlock, firstPresent: number): void {
    if (block.live === 0) {
      this.#blocks.splice(index, 1);
      this.#slabs.leave(block.words);
      this.#hint = 0;
    } else if (isSparse(block) && !this.#isEmptiedFromHead(index, block, firstPresent)) {
      this.#compact(index);
    }
  }

  clear(): void {
    for (const { words } of this.#blocks) {
      this.#slabs.leave(words);
    }
    this.#blocks = [];
    this.#hint = 0;
  }

  /** Called at the end of the turn to release the memory of dropped blocks. */
  settle(): void {
    this.#slabs.settle();
  }

  /**
   * A full block that is being emptied from the front will soon be dropped, and needs no
   * compaction.
   */
  #isEmptiedFromHead(index: number, block: MemoryBlock, firstPresent: number): boolean {
    return index === 0 && this.#blocks.length > 1 && block.isTail(firstPresent);
  }

  #blockFor(message: MessageContent, subject: TextBytes): MemoryBlock {
    const size = MemoryBlock.recordBytes(message, subject);
    const tail = this.#blocks.at(-1);
    const isNear = tail !== undefined && message.sequence - tail.end < maxSkippedSequences;
    return isNear && size < largeMessageBytes && tail.makeRoom(size, fullBlockBytes)
      ? tail
      : this.#begin(message.sequence, size);
  }

  #begin(sequence: number, size: number): MemoryBlock {
    const tail = this.#blocks.at(-1);
    this.#seal();
    const usual =
      tail === undefined || tail.capacityBytes < fullBlockBytes / 2
        ? firstBlockBytes
        : fullBlockBytes;
    const length = Math.max(size, usual);
    const words =
      length === fullBlockBytes ? this.#slabs.take() : new Uint32Array((length + 3) >>> 2);
    const block = new MemoryBlock(sequence, words);
    this.#blocks.push(block);
    return block;
  }

  #seal(): void {
    const tail = this.#blocks.at(-1);
    if (tail === undefined) {
      return;
    }
    if (isSparse(tail)) {
      this.#compact(this.#blocks.length - 1);
    } else {
      tail.seal();
    }
  }

  /**
   * Copies a block's live records to a new block, merging it with a neighbour if both are small.
   */
  #compact(index: number): void {
    const block = this.#blocks[index];
    if (block === undefined) {
      return;
    }
    const at = this.#isJoinable(index - 1) ? index - 1 : index;
    const first = this.#blocks[at] ?? block;
    const next = this.#isJoinable(at) ? (this.#blocks[at + 1] ?? null) : null;
    const former = this.#blocks.splice(at, next === null ? 1 : 2, first.compacted(next));
    for (const { words } of former) {
      this.#slabs.leave(words);
    }
    this.#hint = 0;
  }

  /**
   * Whether this block and the next one fit into one small block. The last block is excluded,
   * because it is still being written.
   */
  #isJoinable(index: number): boolean {
    const block = this.#blocks[index];
    const next = this.#blocks[index + 1];
    if (block === undefined || next === undefined || index + 2 >= this.#blocks.length) {
      return false;
    }
    const bytes = block.usedBytes - block.deadBytes + next.usedBytes - next.deadBytes;
    return bytes < fullBlockBytes / 2 && next.end - block.first < maxDistance;
  }

  /** Returns the index of the last block that starts at or before the sequence. */
  #indexOf(sequence: number): number {
    let low = 0;
    let high = this.#blocks.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#blocks[middle]?.first ?? 0) <= sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low - 1;
  }
}

function isSparse(block: MemoryBlock): boolean {
  return block.deadBytes > smallHoles && block.deadBytes * 2 > block.usedBytes;
}
