// Hashes message IDs to 96 bits, as three integers, in one pass. The objects are reused, so callers
// copy the values to keep them.

import { fnvOffsetBasis, fnvPrime } from "../../../base/fnv.ts";
import { TextBytes } from "../../../base/text-bytes.ts";

// The constants are signed because the engine treats values above 31 bits as floating point, which
// is slow.
const primeTwo: number = 0x85ebca6b | 0;
const primeThree: number = 0xc2b2ae35 | 0;
const seedTwo: number = 0x9e3779b9 | 0;

export class IdHash {
  one = 0;
  two = 0;
  three = 0;
  readonly #text: TextBytes = new TextBytes();

  ofText(id: string): void {
    const { bytes, length } = this.#text.set(id);
    this.ofBytes(bytes, 0, length);
  }

  ofBytes(bytes: Uint8Array, start: number, length: number): void {
    let one = fnvOffsetBasis ^ length;
    let two = seedTwo;
    let three = 0x27d4eb2f;
    for (let at = start; at < start + length; at++) {
      const byte = bytes[at] ?? 0;
      one = Math.imul(one ^ byte, fnvPrime);
      two = Math.imul((two << 13) ^ (two >> 19) ^ byte, primeTwo);
      three = Math.imul((three << 7) ^ (three >> 25) ^ (byte * 0x9f), primeThree);
    }
    // The low bits select the hash bucket, so the high bits are mixed into them.
    this.one = Math.imul(one ^ (one >> 15), primeTwo) ^ (one >> 13);
    this.two = (two ^ (two >> 13)) | 0;
    this.three = (three ^ (three >> 16)) | 0;
  }

  set(one: number, two: number, three: number): void {
    this.one = one;
    this.two = two;
    this.three = three;
  }
}

/** An ID has three hash words and its position in the table. */
const wordsPerId = 4;
/** The hash table is much larger than the capacity, so that collisions are rare. */
const positionsPerId = 4;

/** Stores the hashed message IDs of a run, and detects duplicates within it. */
export class RunIds {
  #count = 0;
  readonly #words: Int32Array;
  /**
   * An open-addressing hash table of ID numbers, which start at 1. An empty position contains 0.
   */
  readonly #table: Int32Array;

  /** `capacity` is the most IDs that may be added, and a power of two. */
  constructor(capacity: number) {
    this.#words = new Int32Array(capacity * wordsPerId);
    this.#table = new Int32Array(capacity * positionsPerId);
  }

  clear(): void {
    for (; this.#count > 0; this.#count--) {
      this.#table[this.#words[this.#count * wordsPerId - 1] ?? 0] = 0;
    }
  }

  /** Returns false if the ID has already been added. */
  add(hash: IdHash): boolean {
    const position = this.#positionOf(hash);
    if (this.#table[position] !== 0) {
      return false;
    }
    const at = this.#count * wordsPerId;
    this.#words[at] = hash.one;
    this.#words[at + 1] = hash.two;
    this.#words[at + 2] = hash.three;
    this.#words[at + 3] = position;
    this.#count++;
    this.#table[position] = this.#count;
    return true;
  }

  read(index: number, into: IdHash): void {
    const at = index * wordsPerId;
    into.set(this.#words[at] ?? 0, this.#words[at + 1] ?? 0, this.#words[at + 2] ?? 0);
  }

  /** Returns the table position that contains the ID, or the empty position where it belongs. */
  #positionOf({ one, two, three }: IdHash): number {
    const table = this.#table;
    const words = this.#words;
    const mask = table.length - 1;
    let position = one & mask;
    for (let number = table[position] ?? 0; number !== 0; number = table[position] ?? 0) {
      const at = (number - 1) * wordsPerId;
      if (words[at] === one && words[at + 1] === two && words[at + 2] === three) {
        break;
      }
      position = (position + 1) & mask;
    }
    return position;
  }
}
