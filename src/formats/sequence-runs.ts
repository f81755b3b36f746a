// Encodes a set of sequences as its runs of consecutive members. Each run is two varints: its
// distance from the end of the previous run (or from 0), and its length.

import type { SequenceSet } from "../base/sequence-set.ts";
import { VarintReader } from "./varint-reader.ts";
import { VarintWriter } from "./varint-writer.ts";

export class RunWriter {
  readonly #out: VarintWriter = new VarintWriter();
  #end = 0;

  get bytes(): Uint8Array {
    return this.#out.bytes;
  }

  /** Runs must ascend. */
  add(first: number, last: number): void {
    this.#out.number(first - this.#end);
    this.#out.number(last + 1 - first);
    this.#end = last + 1;
  }
}

export function encodeRuns(set: SequenceSet): Uint8Array {
  const runs = new RunWriter();
  set.eachRun((first, last) => void runs.add(first, last));
  return runs.bytes;
}

/** Returns false if the bytes are malformed. */
export function eachEncodedRun(
  bytes: Uint8Array,
  visit: (first: number, last: number) => unknown,
): boolean {
  const reader = new VarintReader(bytes);
  for (let end = 0; !reader.isAtEnd;) {
    const first = end + reader.number();
    end = first + reader.number();
    if (reader.isBroken || end <= first || !Number.isSafeInteger(end)) {
      return false;
    }
    visit(first, end - 1);
  }
  return true;
}
