// Allocates many small records of 32-bit words outside the object heap. Records refer to each other
// by integer reference. Memory is stored in pages, with one free list per record size. A record
// never crosses a page boundary.

import { ArenaSnapshot } from "./arena-snapshot.ts";
import { assert } from "./assert.ts";
import {
  type ByteSnapshot,
  type ByteSource,
  joinedSnapshot,
  numberBytes,
  takeNumber,
} from "./byte-snapshot.ts";
import type { Gradual } from "./gradual.ts";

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

export const maxRecordWords: number = pageWords - reservedWords;

export function pageOf(reference: number): number {
  return reference >> pageBits;
}

/** Returns a record's offset within its page, in words. */
export function offsetInPage(reference: number): number {
  return reference & (pageWords - 1);
}

export class WordArena {
  #words: Uint32Array<ArrayBuffer>[] = [];
  #bytes: Uint8Array<ArrayBuffer>[] = [];
  /** Offset of the first unallocated word in the last page. */
  #end = reservedWords;
  /**
   * The head of the free list for each size. A freed record stores the reference of the next in its
   * first word.
   */
  readonly #free: Map<number, number> = new Map();
  #freeWords = 0;
  #snapshot: ArenaSnapshot | null = null;

  /** The number of words in live records. */
  get usedWords(): number {
    const full = Math.max(0, this.#words.length - 1) * pageWords;
    return this.#words.length === 0 ? 0 : full + this.#end - reservedWords - this.#freeWords;
  }

  get memoryBytes(): number {
    return this.#words.reduce((sum, page) => sum + page.byteLength, 64);
  }

  /**
   * Returns the page that contains a record; `offsetInPage` gives its position there. Valid until
   * the next allocation.
   */
  wordsOf(reference: number): Uint32Array<ArrayBuffer> {
    return this.#words[pageOf(reference)] ?? noWords;
  }

  bytesOf(reference: number): Uint8Array<ArrayBuffer> {
    return this.#bytes[pageOf(reference)] ?? noBytes;
  }

  /** Allocates an uninitialized record of `size` words and returns its reference. */
  allocate(size: number): number {
    const freed = this.#free.get(size) ?? 0;
    if (freed === 0) {
      return this.#extend(size);
    }
    this.#free.set(size, this.wordsOf(freed)[offsetInPage(freed)] ?? 0);
    this.#freeWords -= size;
    return freed;
  }

  /**
   * Must be called before words of a record are changed, unless the record was allocated for that
   * change.
   */
  willChange(reference: number, size: number): void {
    this.#snapshot?.preserve(pageOf(reference), offsetInPage(reference), size);
  }

  free(reference: number, size: number): void {
    this.willChange(reference, size);
    this.wordsOf(reference)[offsetInPage(reference)] = this.#free.get(size) ?? 0;
    this.#free.set(size, reference);
    this.#freeWords += size;
  }

  /**
   * Keeps a small first page, because the arena of a work queue is emptied and filled again for
   * almost every message.
   */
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

  /**
   * Captures the arena for `load`, without the free lists. It invalidates an earlier snapshot that
   * is still being read.
   */
  snapshot(): ByteSnapshot {
    const head = numberBytes(this.#freeWords, this.#words.length);
    if (this.#words.length > 1) {
      this.#snapshot = new ArenaSnapshot(this.#words, this.#end);
      return joinedSnapshot([head, this.#snapshot]);
    }
    // A single page is copied, because it may be replaced by a larger one or reused after `clear`.
    const page = this.#bytes[0]?.slice(0, this.#end * 4);
    return joinedSnapshot(page === undefined ? [head] : [head, numberBytes(page.length), page]);
  }

  /**
   * Replaces the contents with a snapshot. Returns false, and leaves the arena empty, if the
   * snapshot is incomplete.
   */
  *load(source: ByteSource): Gradual<boolean> {
    this.#dropPages();
    this.clear();
    const [freeWords, count] = [takeNumber(source), takeNumber(source)];
    if (freeWords === null || count === null) {
      return false;
    }
    for (let index = 0; index < count; index++) {
      if (!this.#loadPage(source, index, index === count - 1)) {
        this.#dropPages();
        this.clear();
        return false;
      }
      yield;
    }
    this.#freeWords = freeWords;
    return true;
  }

  #loadPage(source: ByteSource, index: number, isLast: boolean): boolean {
    const length = takeNumber(source);
    if (length === null || length % 4 !== 0 || length > pageWords * 4) {
      return false;
    }
    const words = new Uint32Array(capacityFor(length / 4, index));
    this.#addPage(words);
    this.#end = length / 4;
    const isFit = isLast || this.#end === pageWords;
    return isFit && source.takeInto(new Uint8Array(words.buffer, 0, length));
  }

  #dropPages(): void {
    this.#snapshot = null;
    this.#words = [];
    this.#bytes = [];
    this.#free.clear();
  }

  #extend(size: number): number {
    assert(size > 0 && size <= maxRecordWords, "a record is empty or exceeds the arena page size");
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
