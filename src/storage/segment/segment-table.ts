// Holds the file offset and first sequence of each block of a segment. The tables of finished segments are loaded on demand and
// cached like blocks.

import type { Cached } from "../block/block-cache.ts";

const entryBytes = 16;
const tableOverhead = 120;

export class SegmentTable implements Cached {
  /** The offset at which the last block ends. */
  end = 0;
  wasUsed = true;
  cacheSlot = -1;
  readonly isPinned = false;
  onEvict: (() => void) | null = null;
  readonly #firsts: number[] = [];
  readonly #places: number[] = [];

  get count(): number {
    return this.#firsts.length;
  }

  get isLarge(): boolean {
    return false;
  }

  get cachedBytes(): number {
    return this.#firsts.length * entryBytes + tableOverhead;
  }

  evict(): void {
    this.onEvict?.();
  }

  /** Adds a block and returns its entry number. `place` is its file offset, or -1 while that is unknown. */
  add(first: number, place: number): number {
    this.#firsts.push(first);
    return this.#places.push(place) - 1;
  }

  settle(entry: number, place: number): void {
    this.#places[entry] = place;
  }

  firstOf(entry: number): number {
    return this.#firsts[entry] ?? 0;
  }

  placeOf(entry: number): number {
    return this.#places[entry] ?? -1;
  }

  /** Returns the end offset of a block. If the next block is not yet written, that is the end of the table. */
  endOf(entry: number): number {
    const next = this.#places[entry + 1] ?? -1;
    return next < 0 ? this.end : next;
  }

  /** Returns the only entry whose block can contain the sequence, or -1 if all blocks start after it. */
  find(sequence: number): number {
    const firsts = this.#firsts;
    let low = 0;
    let high = firsts.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((firsts[middle] ?? 0) <= sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low - 1;
  }
}
