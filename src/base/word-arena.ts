// Allocates many small records of 32-bit words outside the object heap. Records refer to each other by integer reference. Memory
// is held in pages, with one free list per record size. A record never crosses a page boundary.

import { assert } from "./assert.ts";

/** Log2 of the number of words per page. A page is 1 MiB. */
const pageBits = 18;
const pageWords = 1 << pageBits;
const fewestWords = 64;
const maxKeptWords = 256;
/** Reference 0 means null, so the first word is never allocated. */
const reservedWords = 1;
/** References are 31 bits. */
const maxPages = 1 << (31 - pageBits);
const noWords: Uint32Array<ArrayBuffer> = new Uint32Array(0);
const noBytes: Uint8Array<ArrayBuffer> = new Uint8Array(0);

export class WordArena {
  /** The maximum record size in words. */
  static readonly maxWords: number = pageWords - reservedWords;

  #words: Uint32Array<ArrayBuffer>[] = [];
  #bytes: Uint8Array<ArrayBuffer>[] = [];
  /** Offset of the first unallocated word in the last page. */
  #end = reservedWords;
  /** The head of the free list for each size. A freed record stores the reference of the next in its first word. */
  readonly #free: Map<number, number> = new Map();
  #freeWords = 0;

  /** The number of words in live records. */
  get usedWords(): number {
    const full = Math.max(0, this.#words.length - 1) * pageWords;
    return this.#words.length === 0 ? 0 : full + this.#end - reservedWords - this.#freeWords;
  }

  get memoryBytes(): number {
    return this.#words.reduce((sum, page) => sum + page.byteLength, 64);
  }

  /** Returns the page that contains a record; `offset` gives its position there. Valid until the next allocation. */
  wordsOf(reference: number): Uint32Array<ArrayBuffer> {
    return this.#words[reference >>> pageBits] ?? noWords;
  }

  bytesOf(reference: number): Uint8Array<ArrayBuffer> {
    return this.#bytes[reference >>> pageBits] ?? noBytes;
  }

  /** Returns a record's offset within its page, in words. */
  static offset(reference: number): number {
    return reference & (pageWords - 1);
  }

  /** Allocates an uninitialized record of `size` words and returns its reference. */
  allocate(size: number): number {
    const freed = this.#free.get(size) ?? 0;
    if (freed === 0) {
      return this.#extend(size);
    }
    this.#free.set(size, this.wordsOf(freed)[WordArena.offset(freed)] ?? 0);
    this.#freeWords -= size;
    return freed;
  }

  free(reference: number, size: number): void {
    this.wordsOf(reference)[WordArena.offset(reference)] = this.#free.get(size) ?? 0;
    this.#free.set(size, reference);
    this.#freeWords += size;
  }

  /** Keeps a small first page, because the arena of a work queue is emptied and filled again for almost every message. */
  clear(): void {
    if ((this.#words[0]?.length ?? 0) > maxKeptWords) {
      this.#dropPages();
    }
    // Emptying the lists is cheaper than clearing the map, which allocates a new table.
    for (const size of this.#free.keys()) {
      this.#free.set(size, 0);
    }
    this.#freeWords = 0;
    this.#end = reservedWords;
  }

  /** Returns the raw pages for `load`, without the free lists. These are views, so write them out before the next change. */
  dump(): readonly Uint8Array[] {
    return this.#bytes.map((page, index) =>
      index === this.#bytes.length - 1 ? page.subarray(0, this.#end * 4) : page,
    );
  }

  /** Replaces the contents with pages from `dump`. Returns false if their lengths are invalid. */
  load(pages: readonly Uint8Array[], freeWords: number): boolean {
    this.#dropPages();
    this.clear();
    for (const [index, page] of pages.entries()) {
      const isLast = index === pages.length - 1;
      const isFit = page.length % 4 === 0 && page.length <= pageWords * 4;
      if (!isFit || (!isLast && page.length < pageWords * 4)) {
        this.#dropPages();
        this.clear();
        return false;
      }
      const words = new Uint32Array(isLast ? capacityFor(page.length / 4, index) : pageWords);
      new Uint8Array(words.buffer).set(page);
      this.#addPage(words);
      this.#end = page.length / 4;
    }
    this.#freeWords = freeWords;
    return true;
  }

  get freeWords(): number {
    return this.#freeWords;
  }

  #dropPages(): void {
    this.#words = [];
    this.#bytes = [];
    this.#free.clear();
  }

  #extend(size: number): number {
    assert(
      size > 0 && size <= WordArena.maxWords,
      `a record of ${size} words exceeds the arena page size`,
    );
    const last = this.#words.length - 1;
    const page = this.#words[last];
    if (page !== undefined && this.#end + size <= page.length) {
      return this.#take(last, size);
    }
    if (page !== undefined && last === 0 && this.#end + size <= pageWords) {
      const longer = new Uint32Array(capacityFor(this.#end + size, 0));
      longer.set(page);
      this.#words = [longer];
      this.#bytes = [new Uint8Array(longer.buffer)];
      return this.#take(0, size);
    }
    assert(this.#words.length < maxPages, "the arena has reached its page limit");
    const first = this.#words.length === 0;
    if (!first) {
      this.#freeWords += pageWords - this.#end;
    }
    this.#addPage(new Uint32Array(first ? capacityFor(reservedWords + size, 0) : pageWords));
    this.#end = reservedWords;
    return this.#take(this.#words.length - 1, size);
  }

  #take(page: number, size: number): number {
    const reference = page * pageWords + this.#end;
    this.#end += size;
    return reference;
  }

  #addPage(words: Uint32Array<ArrayBuffer>): void {
    this.#words.push(words);
    this.#bytes.push(new Uint8Array(words.buffer));
  }
}

/** The first page starts small and doubles as needed. Later pages have the full size. */
function capacityFor(words: number, page: number): number {
  let capacity = page === 0 ? fewestWords : pageWords;
  while (capacity < words) {
    capacity *= 2;
  }
  return capacity;
}
