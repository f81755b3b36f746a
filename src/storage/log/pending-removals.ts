// Collects a log's unwritten removals, as ranges of sequences and a new first sequence, and turns
// them into tombstone records. The log decides when they are written.

import { assert, required } from "../../base/assert.ts";
import type { Segment } from "../segment/segment.ts";
import type { LogWriter } from "./log-writer.ts";
import { recordKind } from "./record.ts";

export class PendingRemovals {
  /** Alternating first and last sequences of the ranges. */
  #runs: number[] = [];
  #below = 0;

  addRange(first: number, last: number): void {
    const runs = this.#runs;
    const end = runs.length - 1;
    if (end > 0 && runs[end] === first - 1) {
      runs[end] = last;
    } else {
      runs.push(first, last);
    }
  }

  addBelow(first: number): void {
    this.#below = Math.max(this.#below, first);
  }

  /** Appends the tombstones to the writer and records them in the segment's state. */
  write(writer: LogWriter, segment: Segment): void {
    const runs = this.#runs;
    for (let at = 0; at < runs.length; at += 2) {
      const first = required(runs[at], "a removal has no first sequence");
      const last = required(runs[at + 1], "a removal has no last sequence");
      assert(first <= last, "a removal ends before it begins");
      if (last >= this.#below) {
        writer.change(recordKind.removed, first, last);
        segment.noteRemoved(first, last);
      }
    }
    if (runs.length > 0) {
      this.#runs = [];
    }
    if (this.#below > segment.removedBelow) {
      writer.change(recordKind.removedBelow, this.#below, 0);
      segment.removedBelow = this.#below;
    }
  }
}
