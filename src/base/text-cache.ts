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
  #bytes: Uint8Array = new Uint8Array(0);
  #view: DataView = new DataView(this.#bytes.buffer);

  at(bytes: Uint8Array, offset: number, byteLength: number): string {
    // A DataView access at a floating-point offset is deoptimized every time.
    const start = offset | 0;
    const length = byteLength | 0;
    if (length === 0 || length > longestKept) {
      return textAt(bytes, start, length);
    }
    if (bytes !== this.#bytes) {
      this.#bytes = bytes;
      this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    }
    if (this.#isAt(this.#last, start, length)) {
      return this.#texts[this.#last] ?? "";
    }
    const entry = this.#entryOf(start, length);
    if (!this.#isAt(entry, start, length)) {
      this.#texts[entry] = textAt(bytes, start, length);
      this.#keep(entry, start, length);
    }
    this.#last = entry;
    return this.#texts[entry] ?? "";
  }

  #entryOf(start: number, length: number): number {
    const view = this.#view;
    const last = start + length - 4;
    let hash = length ^ this.#lastWord(start, length);
    for (let at = start; at < last; at += 4) {
      hash = Math.imul(hash ^ view.getInt32(at), mixer);
      hash ^= hash >>> 15;
    }
    return Math.imul(hash, mixer) >>> (32 - capacityBits);
  }

  #isAt(entry: number, start: number, length: number): boolean {
    const words = this.#words;
    const view = this.#view;
    let word = entry * wordsPerEntry;
    if (words[word] !== length) {
      return false;
    }
    const last = start + length - 4;
    for (let at = start; at < last; at += 4) {
      word++;
      if (words[word] !== view.getInt32(at)) {
        return false;
      }
    }
    return words[word + 1] === this.#lastWord(start, length);
  }

  #keep(entry: number, start: number, length: number): void {
    const last = start + length - 4;
    let word = entry * wordsPerEntry;
    this.#words[word] = length;
    for (let at = start; at < last; at += 4) {
      word++;
      this.#words[word] = this.#view.getInt32(at);
    }
    this.#words[word + 1] = this.#lastWord(start, length);
  }

  #lastWord(start: number, length: number): number {
    if (length >= 4) {
      return this.#view.getInt32(start + length - 4);
    }
    let word = 0;
    for (let at = start; at < start + length; at++) {
      word = (word << 8) | this.#view.getUint8(at);
    }
    return word;
  }
}
