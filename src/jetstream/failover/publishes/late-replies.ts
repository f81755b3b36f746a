// Keeps the replies of a leader that has stepped down before their entries were committed. The next
// leader either commits those entries or replaces them. This replica learns which when it applies
// the log, and sends the replies that have become true.

import type { AbandonedWork } from "../../replica/log/abandoned-work.ts";
import { maxLateErrorMillis, maxLateReplyMillis } from "../timing.ts";

interface AppliedLog {
  readonly isLeading: boolean;
  /** The term is -1 for an entry that a snapshot has replaced. */
  readonly log: { termAt(index: number): number };
}

export class LateReplies {
  #abandoned: AbandonedWork | null = null;
  #term = 0;
  #keptMillis = 0;

  /**
   * Replaces the replies of an earlier leadership, whose entries were decided before this one
   * began.
   */
  keep(term: number, abandoned: AbandonedWork): void {
    this.#abandoned = abandoned;
    this.#term = term;
    this.#keptMillis = 0;
  }

  /** Call this after the replica has applied the log up to `index`. */
  applied(index: number, group: AppliedLog | null): void {
    if (this.#abandoned !== null && group !== null) {
      this.#release(this.#abandoned, index, group);
    }
  }

  /** An index and a term identify an entry, and all entries before it. */
  #release(
    { entries, ofStream, ofConsumers }: AbandonedWork,
    index: number,
    group: AppliedLog,
  ): void {
    const { log, isLeading } = group;
    const last = entries.findLast(
      (entry) => entry.index <= index && log.termAt(entry.index) === this.#term,
    );
    if (last !== undefined) {
      ofStream.release(last.ticket, isLeading);
      for (const { onLate } of ofConsumers.takeUpTo(last.ticket)) {
        onLate?.();
      }
    }
    // An error now could overtake the PubAck of a successor that has the message too.
    if (log.termAt(index) > this.#term && !ofStream.endsWithError) {
      this.#drop();
    }
  }

  /** Call this once a second. */
  maintain(): void {
    this.#keptMillis += 1000;
    const endsWithError = this.#abandoned?.ofStream.endsWithError;
    if (this.#keptMillis > (endsWithError ? maxLateErrorMillis : maxLateReplyMillis)) {
      this.#drop();
    }
  }

  #drop(): void {
    this.#abandoned?.ofStream[Symbol.dispose]();
    this.#abandoned = null;
  }
}
