// Keeps the contents that the pages of a word arena had at one moment, while the arena keeps
// changing. Before the arena overwrites a line of a page that has not been read yet, that line is
// copied aside (copy-on-write). Only the changed lines need memory.

import { type ByteSnapshot, numberBytes } from "./byte-snapshot.ts";

/** Log2 of the number of words per line. A line is 64 bytes. */
const lineBits = 4;
const lineWords = 1 << lineBits;
/** A saved line is its number followed by its words. */
const savedWords = lineWords + 1;
const firstSavedLines = 64;

class FrozenPage {
  readonly #words: Uint32Array;
  readonly usedWords: number;
  /** One bit for each saved line. */
  #isSaved: Uint8Array | null = null;
  #saved: Uint32Array = new Uint32Array(0);
  #savedEnd = 0;

  constructor(words: Uint32Array, usedWords: number) {
    this.#words = words;
    this.usedWords = usedWords;
  }

  preserve(offset: number, size: number): void {
    this.#isSaved ??= new Uint8Array(this.#words.length >>> (lineBits + 3));
    const isSaved = this.#isSaved;
    for (let line = offset >>> lineBits; line << lineBits < offset + size; line++) {
      const bits = isSaved[line >>> 3] ?? 0;
      if ((bits & (1 << (line & 7))) === 0) {
        isSaved[line >>> 3] = bits | (1 << (line & 7));
        this.#save(line);
      }
    }
  }

  /** Writes the frozen contents to `into`, which has the size of a page. */
  restore(into: Uint32Array): void {
    const saved = this.#saved;
    into.set(this.#words);
    for (let at = 0; at < this.#savedEnd; at += savedWords) {
      copyLine(saved, at + 1, into, (saved[at] ?? 0) << lineBits);
    }
  }

  #save(line: number): void {
    if (this.#savedEnd === this.#saved.length) {
      const longer = new Uint32Array(Math.max(firstSavedLines * savedWords, this.#savedEnd * 2));
      longer.set(this.#saved);
      this.#saved = longer;
    }
    this.#saved[this.#savedEnd] = line;
    copyLine(this.#words, line << lineBits, this.#saved, this.#savedEnd + 1);
    this.#savedEnd += savedWords;
  }
}

/** Serializes the pages, each preceded by its length in bytes. */
export class ArenaSnapshot implements ByteSnapshot {
  readonly byteLength: number;
  /** A page is null once it has been read. */
  #pages: (FrozenPage | null)[];
  readonly #pageWords: number;

  /** All pages have the same size, and the last one is used up to `end`. */
  constructor(pages: readonly Uint32Array[], end: number) {
    const frozen = pages.map(
      (words, index) => new FrozenPage(words, index === pages.length - 1 ? end : words.length),
    );
    this.byteLength = frozen.reduce((sum, page) => sum + 8 + page.usedWords * 4, 0);
    this.#pages = frozen;
    this.#pageWords = pages[0]?.length ?? 0;
  }

  /** Called before `size` words of a page are changed. */
  preserve(page: number, offset: number, size: number): void {
    if (page < this.#pages.length) {
      this.#pages[page]?.preserve(offset, size);
    }
  }

  *parts(): Iterable<Uint8Array> {
    for (const content of this.contents()) {
      yield numberBytes(content.length);
      yield content;
    }
  }

  /** Like `parts`, without the lengths. */
  *contents(): Iterable<Uint8Array> {
    const words = new Uint32Array(this.#pageWords);
    for (const [index, page] of this.#pages.entries()) {
      if (page !== null) {
        page.restore(words);
        this.#pages[index] = null;
        yield new Uint8Array(words.buffer, 0, page.usedWords * 4);
      }
    }
  }

  [Symbol.dispose](): void {
    this.#pages = [];
  }
}

function copyLine(from: Uint32Array, start: number, into: Uint32Array, offset: number): void {
  for (let word = 0; word < lineWords; word++) {
    into[offset + word] = from[start + word] ?? 0;
  }
}
