// Delivers the backlog of a consumer that is neither ordered nor fair, ahead of newer jobs. These
// are the jobs that it passed while it was fair, or before its filter matched them.

import { describeMessage, type ReadResult, readMessage } from "../../store/message-reads.ts";
import { MessageView } from "../../store/message-view.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import type { CursorOrder } from "../cursor.ts";

/** The most backlogged jobs that are checked in one turn after the filter has changed again. */
const maxCheckedPerTurn = 1024;

/** Returns null if the consumer has no backlog, or chooses by key. */
export function passedJobsOf(core: ConsumerCore): PassedJobs | null {
  return core.order === null && core.ledger.order !== null ? new PassedJobs(core) : null;
}

export class PassedJobs implements CursorOrder {
  readonly #core: ConsumerCore;
  /** The pending jobs up to this sequence may have been delivered out of sequence order. */
  #unorderedUpTo = 0;
  /** The first backlogged job that has not been checked against a new filter, or 0. */
  #uncheckedFrom = 0;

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

  /** Call this when a new filter is stored. The jobs that it excludes must not count as pending. */
  onRefiltered(): void {
    this.#uncheckedFrom = 1;
    this.#checkBacklog();
  }

  read(view: MessageView): ReadResult | "later" {
    const { ledger, cursor, owner, deps } = this.#core;
    for (let dropped = 0; dropped < maxCheckedPerTurn; dropped++) {
      const sequence = ledger.order?.backlogged.nextPresent(0) ?? -1;
      if (sequence < 0) {
        return cursor.readInSequence(view);
      }
      const result = readMessage(deps.stream.store, sequence, view);
      if (!this.#dropIfUnwanted(sequence, result, view)) {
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
    this.#checkBacklog();
    const { ledger, cursor, stateStore, isRefiltering } = this.#core;
    if (ledger.order === null || this.backlogged > 0 || isRefiltering) {
      return;
    }
    cursor.order = null;
    const first = ledger.pending.first();
    const isInOrder = first === -1 || ledger.pending.sequence(first) > this.#unorderedUpTo;
    // A wider filter needs the last change to find the waiting jobs that this filter excludes.
    if (isInOrder && ledger.filterChange === null) {
      ledger.endBacklog();
      stateStore.writeSnapshot();
    }
  }

  #checkBacklog(): void {
    const { ledger, owner, deps, isRefiltering } = this.#core;
    // During a change of filter, the backlog has jobs that only the next filter matches.
    if (this.#uncheckedFrom === 0 || isRefiltering) {
      return;
    }
    const { store } = deps.stream;
    const view = new MessageView("ahead");
    for (let checked = 0; checked < maxCheckedPerTurn; checked++) {
      const sequence = ledger.order?.backlogged.nextPresent(this.#uncheckedFrom) ?? -1;
      if (sequence < 0) {
        this.#uncheckedFrom = 0;
        return;
      }
      const result = describeMessage(store, sequence, view);
      if (result === "unavailable") {
        store.whenReadable(() => owner.touch());
        return;
      }
      this.#dropIfUnwanted(sequence, result, view);
      this.#uncheckedFrom = sequence + 1;
    }
    owner.touch();
  }

  /** Drops a backlogged job that is removed or no longer matches, and returns whether it did. */
  #dropIfUnwanted(sequence: number, result: ReadResult, job: MessageView): boolean {
    const { ledger, owner } = this.#core;
    if (result === "absent") {
      ledger.dropBacklogged(sequence);
      return true;
    }
    const isExcluded =
      result === "found" && !owner.filter.matchesAt(job.bytes, job.subjectStart, job.subjectLength);
    if (isExcluded) {
      ledger.skipBacklogged(sequence);
    }
    return isExcluded;
  }
}
