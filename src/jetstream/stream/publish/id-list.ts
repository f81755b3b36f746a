// Reads message IDs that DuplicateWindow has encoded, in sequence order and without an object for
// each.

import { concatBytes } from "../../../base/bytes.ts";
import { type DuplicateWindow, writtenIdBytes } from "./duplicate-window.ts";
import { IdHash } from "./id-hash.ts";

const sequenceAt = 12;
const timeAt = 20;
const hash: IdHash = new IdHash();

/** A cursor over IDs. Of several with the same sequence, only the last one counts. */
export class IdList {
  /** The sequence of the current ID; Infinity at the end. */
  sequence = 0;
  readonly #bytes: Uint8Array;
  readonly #view: DataView;
  readonly #count: number;
  /** The positions of the IDs in sequence order; null if they are stored in that order. */
  readonly #order: Uint32Array | null;
  #index = -1;

  constructor(parts: readonly Uint8Array[]) {
    const whole = parts.map((part) =>
      part.subarray(0, part.length - (part.length % writtenIdBytes)),
    );
    this.#bytes = whole.length === 1 && whole[0] !== undefined ? whole[0] : concatBytes(whole);
    this.#view = new DataView(this.#bytes.buffer, this.#bytes.byteOffset, this.#bytes.length);
    this.#count = this.#bytes.length / writtenIdBytes;
    this.#order = this.#sorted();
    this.advance();
  }

  get isAtEnd(): boolean {
    return this.#index >= this.#count;
  }

  get timeMicros(): number {
    return this.isAtEnd ? 0 : this.#view.getFloat64(this.#offsetOf(this.#index) + timeAt, true);
  }

  advance(): void {
    do {
      this.#index++;
      this.sequence = this.#sequenceOf(this.#index);
    } while (
      !this.isAtEnd &&
      this.#index + 1 < this.#count &&
      this.#sequenceOf(this.#index + 1) === this.sequence
    );
  }

  /**
   * Adds the current ID to the window unless its timestamp is before `sinceMicros`, and advances.
   */
  moveTo(window: DuplicateWindow, sinceMicros = 0): void {
    const { timeMicros } = this;
    if (timeMicros >= sinceMicros) {
      const view = this.#view;
      const at = this.#offsetOf(this.#index);
      hash.set(view.getInt32(at, true), view.getInt32(at + 4, true), view.getInt32(at + 8, true));
      window.addHashed(hash, this.sequence, timeMicros);
    }
    this.advance();
  }

  has(sequence: number): boolean {
    let low = 0;
    let high = this.#count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#sequenceOf(middle) < sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return this.#sequenceOf(low) === sequence;
  }

  /**
   * Returns a list that also has these IDs, and continues after those that this list has passed.
   */
  with(more: readonly Uint8Array[]): IdList {
    if (more.length === 0) {
      return this;
    }
    const list = new IdList([this.#bytes, concatBytes(more)]);
    while (list.sequence < this.sequence && this.has(list.sequence)) {
      list.advance();
    }
    return list;
  }

  #offsetOf(index: number): number {
    return (this.#order === null ? index : (this.#order[index] ?? 0)) * writtenIdBytes;
  }

  #sequenceOf(index: number): number {
    return index < this.#count
      ? this.#view.getFloat64(this.#offsetOf(index) + sequenceAt, true)
      : Number.POSITIVE_INFINITY;
  }

  #sorted(): Uint32Array | null {
    const stored = (index: number): number =>
      this.#view.getFloat64(index * writtenIdBytes + sequenceAt, true);
    for (let index = 1; index < this.#count; index++) {
      if (stored(index) < stored(index - 1)) {
        const order = new Uint32Array(this.#count).map((_, position) => position);
        return order.sort((one, other) => stored(one) - stored(other) || one - other);
      }
    }
    return null;
  }
}

export function encodedId(id: IdHash, sequence: number, timeMicros: number): Uint8Array {
  const view = new DataView(new ArrayBuffer(writtenIdBytes));
  view.setInt32(0, id.one, true);
  view.setInt32(4, id.two, true);
  view.setInt32(8, id.three, true);
  view.setFloat64(sequenceAt, sequence, true);
  view.setFloat64(timeAt, timeMicros, true);
  return new Uint8Array(view.buffer);
}
