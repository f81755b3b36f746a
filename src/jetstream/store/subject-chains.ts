// Follows the back links in stored records, each of which points to the previous message with the same subject. Removed messages
// still link the chain while their records exist. If the chain is broken, the caller has to scan.

import { byteTextAt } from "../../base/byte-text.ts";
import type { Block } from "../../storage/block/block.ts";
import { fieldOffset } from "../../storage/log/record.ts";
import { backPointer } from "./record-view.ts";
import { PositionRing } from "./subject-positions.ts";

export interface ChainSource {
  /** Returns null if no block can contain the sequence. */
  blockOf(sequence: number): Block | null;
  isPresent(sequence: number): boolean;
}

export class SubjectChains {
  readonly #source: ChainSource;
  /** The back link of the last visited record: 0 at the end of the chain, negative if unknown. */
  #back = 0;

  constructor(source: ChainSource) {
    this.#source = source;
  }

  /** Returns the message that is `count` messages before `last` on the subject, or 0 if the chain is broken. */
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

  /**
   * Returns the subject's first message at or after `from`, or 0 if the chain from `last` is broken or longer than `max` steps.
   */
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

  /**
   * Returns the subject's lowest sequences from `from` to `last` in ascending order, or null if the chain is broken or too long.
   */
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

  /** Counts the subject's messages from `from` to `last`. Returns -1 if the chain is broken or too long. */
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

  /** Loads a record's back link into `#back`. Returns false if the record is missing or has another subject. */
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
