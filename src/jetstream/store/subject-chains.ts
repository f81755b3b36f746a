// Each stored message tells how far before it the last one of its subject was stored: this follows those chains back. Those
// removed since still show the way while their records are there; where the way is lost, the caller has to search.

import { byteTextAt } from "../../base/byte-text.ts";
import type { Block } from "../../storage/block/block.ts";
import { fieldOffset } from "../../storage/log/record.ts";
import { backPointer } from "./record-view.ts";
import { PositionRing } from "./subject-positions.ts";

export interface ChainSource {
  /** Null when it cannot be had. */
  blockOf(sequence: number): Block | null;
  isPresent(sequence: number): boolean;
}

export class SubjectChains {
  readonly #source: ChainSource;
  /** The message that the last step came to, and where the chain goes on: 0 is the end, below is lost. */
  #back = 0;

  constructor(source: ChainSource) {
    this.#source = source;
  }

  /** The message `count` before `last`; 0 when the way is lost. */
  before(subject: string, last: number, count: number): number {
    let sequence = last;
    for (let left = count; left > 0; ) {
      if (!this.#look(subject, sequence) || this.#back <= 0) {
        return 0;
      }
      sequence = this.#back;
      left -= this.#source.isPresent(sequence) ? 1 : 0;
    }
    return this.#look(subject, sequence) ? sequence : 0;
  }

  /** The first message from `from` on, seen from `last`, at most `most` steps away; 0 when the way is lost. */
  firstFrom(subject: string, last: number, from: number, max: number): number {
    let found = last;
    let sequence = last;
    for (let left = max; left > 0; left--) {
      if (!this.#look(subject, sequence) || this.#back < 0) {
        return 0;
      }
      if (this.#back < from) {
        return found;
      }
      sequence = this.#back;
      found = this.#source.isPresent(sequence) ? sequence : found;
    }
    return 0;
  }

  /** The messages from `from` to `last`, the first ones of them, ascending; null when the way is lost, or too long. */
  positionsFrom(subject: string, last: number, from: number, max: number): Float64Array | null {
    const ring = new PositionRing();
    let left = max;
    for (let sequence = last; sequence >= from; sequence = this.#back) {
      left--;
      if (left < 0 || !this.#look(subject, sequence) || this.#back < 0) {
        return null;
      }
      if (this.#source.isPresent(sequence)) {
        ring.add(sequence);
      }
    }
    return ring.places;
  }

  /** How many messages there are from `from` to `last`; -1 when the way is lost, or too long. */
  countFrom(subject: string, last: number, from: number, max: number): number {
    let left = max;
    let count = 0;
    for (let sequence = last; sequence >= from; sequence = this.#back) {
      left--;
      if (left < 0 || !this.#look(subject, sequence) || this.#back < 0) {
        return -1;
      }
      count += this.#source.isPresent(sequence) ? 1 : 0;
    }
    return count;
  }

  /** False when there is no record of that subject. */
  #look(subject: string, sequence: number): boolean {
    const block = this.#source.blockOf(sequence);
    const at = block?.find(sequence) ?? -1;
    if (block === null || at < 0) {
      return false;
    }
    const { bytes, view } = block;
    const length = view.getUint16(at + fieldOffset.subjectLength, true);
    this.#back = backPointer(view, at, sequence);
    return (
      length === subject.length && byteTextAt(bytes, at + fieldOffset.content, length) === subject
    );
  }
}
