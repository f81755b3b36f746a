// Buffers for the full blocks of one memory store. The first ones stand alone; a store that wants many gets them from slabs,
// which the system fills with large pages: finding a page for every 4 KiB takes longer than writing them.

import type { Memory } from "../../ports/memory.ts";

export type Pages = Pick<Memory, "preferLargePages" | "release">;

/** As full as a block of a memory store gets. */
export const fullBlockBytes: number = 512 * 1024;
const slabBytes = 16 * 1024 * 1024;
/** A store of four megabytes needs no slab. */
const maxBlocksWithoutSlab = 8;

export class BlockSlabs {
  readonly #pages: Pages | null;
  #slab: ArrayBuffer = new ArrayBuffer(0);
  /** Up to here the slab was given out. */
  #used = 0;
  #taken = 0;
  #left: Uint32Array[] = [];

  /** Without a say in pages, each buffer stands alone. */
  constructor(pages: Pages | null) {
    this.#pages = pages;
  }

  /** Zeros, as long as a full block. */
  take(): Uint32Array<ArrayBuffer> {
    this.#taken++;
    if (this.#pages === null || this.#taken <= maxBlocksWithoutSlab) {
      return new Uint32Array(fullBlockBytes / 4);
    }
    if (this.#used === this.#slab.byteLength) {
      this.#slab = new ArrayBuffer(slabBytes);
      this.#used = 0;
      this.#pages.preferLargePages(new Uint8Array(this.#slab));
    }
    const words = new Uint32Array(this.#slab, this.#used, fullBlockBytes / 4);
    this.#used += fullBlockBytes;
    return words;
  }

  /** Nobody will look at the block after this turn. */
  leave(words: Uint32Array): void {
    if (isOfSlab(words)) {
      this.#left.push(words);
    }
  }

  /** The turn is over: the memory of blocks that left goes back, though others of their slab stay. */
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
