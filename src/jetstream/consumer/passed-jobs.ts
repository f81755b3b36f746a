// Delivers the jobs that a work queue's consumer had passed before its filter matched them, ahead
// of newer jobs. They are the ledger's backlog, which is stored and replicated like that of a
// consumer with ordering per key. Such a consumer delivers them by itself.

import { type ReadResult, readMessage } from "../store/message-reads.ts";
import type { MessageView } from "../store/message-view.ts";
import type { ConsumerCore } from "./consumer-core.ts";
import type { CursorOrder } from "./cursor.ts";

/** The most backlogged jobs that are dropped in one turn because the filter has changed again. */
const maxDroppedPerTurn = 1024;

/** Returns null if the consumer has no backlog, or orders by key. */
export function passedJobsOf(core: ConsumerCore): PassedJobs | null {
  return core.order === null && core.ledger.order !== null ? new PassedJobs(core) : null;
}

export class PassedJobs implements CursorOrder {
  readonly #core: ConsumerCore;
  /** The pending jobs up to this sequence may have been delivered out of sequence order. */
  #unorderedUpTo = 0;

  constructor(core: ConsumerCore) {
    this.#core = core;
  }

  get backlogged(): number {
    return this.#core.ledger.order?.backlogged.size ?? 0;
  }

  /** Call this when the ledger may have got a backlog. */
  start(): void {
    const { ledger, cursor } = this.#core;
    if (ledger.order !== null) {
      cursor.order = this;
      this.#unorderedUpTo = ledger.deliveredStream;
    }
  }

  read(view: MessageView): ReadResult | "later" {
    const { ledger, cursor, owner, deps } = this.#core;
    for (let dropped = 0; dropped < maxDroppedPerTurn; dropped++) {
      const sequence = ledger.order?.backlogged.nextPresent(0) ?? -1;
      if (sequence < 0) {
        return cursor.readInSequence(view);
      }
      const result = readMessage(deps.stream.store, sequence, view);
      if (result === "absent") {
        ledger.dropBacklogged(sequence);
      } else if (
        result === "found" &&
        !owner.filter.matchesAt(view.bytes, view.subjectStart, view.subjectLength)
      ) {
        ledger.skipBacklogged(sequence);
      } else {
        return result;
      }
      owner.touch();
    }
    owner.wantPump();
    return "later";
  }

  take(sequence: number): void {
    const { cursor } = this.#core;
    if (sequence >= cursor.next) {
      cursor.advance(sequence);
    }
  }

  /** Returns to delivery in batches, and to the plain ledger, as soon as each is possible. */
  endTurn(): void {
    const { ledger, cursor, stateStore, isRefiltering } = this.#core;
    if (ledger.order === null || this.backlogged > 0 || isRefiltering) {
      return;
    }
    cursor.order = null;
    const first = ledger.pending.first();
    if (first === -1 || ledger.pending.sequence(first) > this.#unorderedUpTo) {
      ledger.endBacklog();
      stateStore.writeSnapshot();
    }
  }
}
