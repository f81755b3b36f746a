// Allocates the full-size block buffers of one memory store. The first few are allocated
// individually. A larger store takes them from slabs backed by huge pages, because a page fault for
// every 4 KiB costs more than writing the data.

import type { Memory } from "../../../ports/memory.ts";

export type Pages = Pick<Memory, "preferLargePages" | "release">;

/** The size of a full block of a memory store. */
export const fullBlockBytes: number = 512 * 1024;
const slabBytes = 16 * 1024 * 1024;
/** A store of up to 4 MiB needs no slab. */
const maxBlocksWithoutSlab = 8;
/**
 * Huge pages make a store grow by 2 MiB at a time, with which many stores below 32 MiB would
 * overshoot the memory budget.
 */
const maxBlocksWithoutHugePages = 64;

export class BlockSlabs {
  readonly #pages: Pages | null;
  #slab: ArrayBuffer = new ArrayBuffer(0);
  /** The number of bytes of the current slab that have been handed out. */
  #used = 0;
  #taken = 0;
  #left: Uint32Array[] = [];

  /** If `pages` is null, every buffer is allocated individually. */
  constructor(pages: Pages | null) {
    this.#pages = pages;
  }

  /** Returns a zeroed buffer of `fullBlockBytes`. */
  take(): Uint32Array<ArrayBuffer> {
    this.#taken++;
    if (this.#pages === null || this.#taken <= maxBlocksWithoutSlab) {
      return new Uint32Array(fullBlockBytes / 4);
    }
    if (this.#used === this.#slab.byteLength) {
      this.#slab = new ArrayBuffer(slabBytes);
      this.#used = 0;
      if (this.#taken > maxBlocksWithoutHugePages) {
        this.#pages.preferLargePages(new Uint8Array(this.#slab));
      }
    }
    const words = new Uint32Array(this.#slab, this.#used, fullBlockBytes / 4);
    this.#used += fullBlockBytes;
    return words;
  }

  /** Returns a buffer that is not used after this turn. */
  leave(words: Uint32Array): void {
    if (isOfSlab(words)) {
      this.#left.push(words);
    }
  }

  /**
   * Called at the end of the turn. Releases the pages of returned buffers, even if the rest of
   * their slab is in use.
   */
  settle(): void {
    if (this.#left.length > 0) {
      for (const { buffer, byteOffset, byteLength } of this.#left) {
        this.#pages?.release(new Uint8Array(buffer), byteOffset, byteLength);
      }
      this.#left = [];
    }
  }
}

export function isOfSlab(words: Uint32Array): boolean {
  return words.byteLength < words.buffer.byteLength;
}
