// Caches the text of frequently repeated byte ranges such as subjects, so that the same bytes yield
// the same string without an allocation.

import { textAt } from "./text.ts";

/**
 * Log2 of the number of cache entries. The cache is direct-mapped: a collision evicts the previous
 * entry.
 */
const capacityBits = 14;
/** Longer texts are not cached. */
const longestKept = 128;
/**
 * Words per entry: the length, then the bytes, four per word. The last word may overlap the one
 * before it.
 */
const wordsPerEntry = 1 + longestKept / 4;
const mixer = 0x9e3779b1;

export class TextCache {
  readonly #texts: string[] = new Array<string>(2 ** capacityBits).fill("");
  readonly #words: Int32Array = new Int32Array(2 ** capacityBits * wordsPerEntry);
  /**
   * The most recently used entry. It is checked first because consecutive lookups are usually for
   * the same text.
   */
  #last = 0;

  at(bytes: Uint8Array, offset: number, byteLength: number): string {
    // Floating-point offsets would slow down every access.
    const start = offset | 0;
    const length = byteLength | 0;
    if (length === 0 || length > longestKept) {
      return textAt(bytes, start, length);
    }
    if (this.#isAt(this.#last, bytes, start, length)) {
      return this.#texts[this.#last] ?? "";
    }
    const entry = entryOf(bytes, start, length);
    if (!this.#isAt(entry, bytes, start, length)) {
      this.#texts[entry] = textAt(bytes, start, length);
      this.#keep(entry, bytes, start, length);
    }
    this.#last = entry;
    return this.#texts[entry] ?? "";
  }

  #isAt(entry: number, bytes: Uint8Array, start: number, length: number): boolean {
    const words = this.#words;
    let word = entry * wordsPerEntry;
    if (words[word] !== length) {
      return false;
    }
    const last = start + length - 4;
    for (let at = start; at < last; at += 4) {
      word++;
      if (words[word] !== wordAt(bytes, at)) {
        return false;
      }
    }
    return words[word + 1] === lastWord(bytes, start, length);
  }

  #keep(entry: number, bytes: Uint8Array, start: number, length: number): void {
    const last = start + length - 4;
    let word = entry * wordsPerEntry;
    this.#words[word] = length;
    for (let at = start; at < last; at += 4) {
      word++;
      this.#words[word] = wordAt(bytes, at);
    }
    this.#words[word + 1] = lastWord(bytes, start, length);
  }
}

function entryOf(bytes: Uint8Array, start: number, length: number): number {
  const last = start + length - 4;
  let hash = length ^ lastWord(bytes, start, length);
  for (let at = start; at < last; at += 4) {
    hash = Math.imul(hash ^ wordAt(bytes, at), mixer);
    hash ^= hash >>> 15;
  }
  return Math.imul(hash, mixer) >>> (32 - capacityBits);
}

/** A DataView would have to be created for each new array. */
function wordAt(bytes: Uint8Array, at: number): number {
  return (
    ((bytes[at] ?? 0) << 24) |
    ((bytes[at + 1] ?? 0) << 16) |
    ((bytes[at + 2] ?? 0) << 8) |
    (bytes[at + 3] ?? 0)
  );
}

function lastWord(bytes: Uint8Array, start: number, length: number): number {
  if (length >= 4) {
    return wordAt(bytes, start + length - 4);
  }
  let word = 0;
  for (let at = start; at < start + length; at++) {
    word = (word << 8) | (bytes[at] ?? 0);
  }
  return word;
}
