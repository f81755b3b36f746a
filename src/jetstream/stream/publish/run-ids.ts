// Holds the hashed message IDs of a run of publishes and detects duplicates within the run.

import type { IdHash } from "./id-hash.ts";

/** An ID has three hash words and its position in the table. */
const wordsPerId = 4;
/** The hash table is much larger than the capacity, so that collisions are rare. */
const positionsPerId = 4;

export class RunIds {
  #count = 0;
  readonly #words: Int32Array;
  /** An open-addressing hash table of ID numbers, which start at 1. An empty position holds 0. */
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

  /** Returns the table position that holds the ID, or the empty position where it belongs. */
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
