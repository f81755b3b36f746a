// Holds the hashed message IDs of a run of publishes and detects duplicates within the run.

import type { IdHash } from "./id-hash.ts";

/**
 * The offset of the ID in a header block that HandoffRows.alikeBehind accepts: the length of the version line and "Nats-Msg-Id:
 * ".
 */
export const idStart = 23;
/** The length of the two CRLFs after the ID. */
export const idEnd = 4;

const partsPerId = 3;
/** The size of the hash table. It is a power of two and much larger than the capacity, so that collisions are rare. */
const placeCount = 1024;

export class RunIds {
  /** The most IDs that may be added. */
  static readonly capacity = 256;
  #count = 0;
  readonly #parts: Int32Array = new Int32Array(RunIds.capacity * partsPerId);
  /** An open-addressing hash table of ID numbers, which start at 1. An empty position holds 0. */
  readonly #places: Int32Array = new Int32Array(placeCount);

  clear(): void {
    this.#count = 0;
    this.#places.fill(0);
  }

  /** Returns false if the ID has already been added. */
  add(hash: IdHash): boolean {
    const place = this.#placeOf(hash);
    if (this.#places[place] !== 0) {
      return false;
    }
    const at = this.#count * partsPerId;
    this.#parts[at] = hash.one;
    this.#parts[at + 1] = hash.two;
    this.#parts[at + 2] = hash.three;
    this.#count++;
    this.#places[place] = this.#count;
    return true;
  }

  read(index: number, into: IdHash): void {
    const at = index * partsPerId;
    into.set(this.#parts[at] ?? 0, this.#parts[at + 1] ?? 0, this.#parts[at + 2] ?? 0);
  }

  /** Returns the table position that holds the ID, or the empty position where it belongs. */
  #placeOf({ one, two, three }: IdHash): number {
    const mask = placeCount - 1;
    let place = one & mask;
    for (let number = this.#places[place] ?? 0; number !== 0; number = this.#places[place] ?? 0) {
      const at = (number - 1) * partsPerId;
      const parts = this.#parts;
      if (parts[at] === one && parts[at + 1] === two && parts[at + 2] === three) {
        break;
      }
      place = (place + 1) & mask;
    }
    return place;
  }
}
