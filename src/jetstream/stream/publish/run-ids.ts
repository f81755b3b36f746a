// The message ids of publishes that are about to be stored together, as hashes: each is told from those before it.

import type { IdHash } from "./id-hash.ts";

/** Where the id stands in headers that `alikeBehind` of HandoffRows counts: "NATS/1.0\r\nNats-Msg-Id: " comes before it. */
export const idStart = 23;
/** Two ends of lines come behind it. */
export const idEnd = 4;

const partsPerId = 3;
/** Places, a power of two: many more than ids, so that few are shared. */
const placeCount = 1024;

export class RunIds {
  /** So many may be added. */
  static readonly capacity = 256;
  #count = 0;
  readonly #parts: Int32Array = new Int32Array(RunIds.capacity * partsPerId);
  /** Where the number of an id stands, counted from one; other runs have left theirs. */
  readonly #places: Int32Array = new Int32Array(placeCount);

  clear(): void {
    this.#count = 0;
    this.#places.fill(0);
  }

  /** False: it is there already. */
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

  /** Where the id stands, or would. */
  #placeOf({ one, two, three }: IdHash): number {
    const mask = placeCount - 1;
    let place = one & mask;
    for (let number = this.#places[place] ?? 0; number !== 0; number = this.#places[place] ?? 0) {
      const at = (number - 1) * partsPerId;
      const deps = this.#parts;
      if (deps[at] === one && deps[at + 1] === two && deps[at + 2] === three) {
        break;
      }
      place = (place + 1) & mask;
    }
    return place;
  }
}
