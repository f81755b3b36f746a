// Remembers at which index each recent term began, after the log has been compacted. A state stores
// its history and sends it with its snapshots, so that the receiver can tell whether its own
// entries belong to the same log.

import type { VarintReader } from "../formats/varint-reader.ts";
import type { VarintWriter } from "../formats/varint-writer.ts";
import type { RaftLog } from "./log.ts";
import type { EntryPosition } from "./message.ts";

/** The log of a member that has missed more elections than this is not compared with a snapshot. */
const maxRememberedTerms = 256;

export class TermHistory {
  /** The first known index of each term, in ascending order. */
  #starts: EntryPosition[] = [];
  /** The history has no gap between its first start and this index. */
  #lastIndex = 0;

  /** Reads an empty history at the end of the input, where the data of earlier releases ends. */
  static read(reader: VarintReader): TermHistory {
    const history = new TermHistory();
    if (reader.isAtEnd) {
      return history;
    }
    history.#lastIndex = reader.number();
    const count = reader.number();
    reader.isBroken ||= count > maxRememberedTerms;
    let [index, term] = [0, 0];
    while (!reader.isBroken && history.#starts.length < count) {
      index += reader.number();
      term += reader.number();
      history.#starts.push({ index, term });
    }
    reader.isBroken ||= index > history.#lastIndex;
    return reader.isBroken ? new TermHistory() : history;
  }

  write(writer: VarintWriter): void {
    writer.number(this.#lastIndex);
    writer.number(this.#starts.length);
    let previous: EntryPosition = { index: 0, term: 0 };
    for (const start of this.#starts) {
      writer.number(start.index - previous.index);
      writer.number(start.term - previous.term);
      previous = start;
    }
  }

  /**
   * Records an applied entry. An entry that is applied again replaces the history from its index
   * on.
   */
  add(index: number, term: number): void {
    if (index > this.#lastIndex + 1) {
      this.#starts = [];
    } else if (index <= this.#lastIndex) {
      this.#starts = this.#starts.filter((start) => start.index < index && start.term <= term);
    }
    this.#lastIndex = index;
    if (term > (this.#starts.at(-1)?.term ?? 0)) {
      this.#starts = [...this.#starts.slice(1 - maxRememberedTerms), { index, term }];
    }
  }

  /** Returns null if the history does not cover the index. */
  termAt(index: number): number | null {
    const start = this.#starts.findLast((one) => one.index <= index);
    return start === undefined || index > this.#lastIndex ? null : start.term;
  }

  /**
   * The first position of this history at which the log has another term, or null if there is none.
   */
  firstConflictWith(log: RaftLog): EntryPosition | null {
    for (const [at, { index: first, term }] of this.#starts.entries()) {
      const end = Math.min(this.#starts[at + 1]?.index ?? this.#lastIndex + 1, log.lastIndex + 1);
      for (let index = Math.max(first, log.snapshotPoint.index); index < end; index++) {
        if (log.termAt(index) !== term) {
          return { index, term };
        }
      }
    }
    return null;
  }
}
