// Splits a purge that is too large for one turn into a series of entries. Messages stored after the purge began are kept.

import type { MessageStore } from "../store/message-store.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import { attemptRead } from "../store/unreadable.ts";
import type { OnCommitted } from "./committer.ts";
import { maxRemovalsPerStep } from "./gradual-changes.ts";
import { cutBehind } from "./purge-plan.ts";
import type { PurgeRequest } from "./stream-access.ts";
import type { ClearEntry, PurgedEntry, Removed } from "./stream-entry.ts";

/** The most sequences that one step scans when few of them match. That takes a few milliseconds. */
const maxScanned = 10_000;

type Propose = (entry: ClearEntry | PurgedEntry, onCommitted?: OnCommitted) => void;

export class WidePurge {
  /** "unavailable" once a step has failed to read a message. */
  removed: Removed = 0;
  isDone = false;
  readonly #store: MessageStore;
  readonly #filter: string;
  readonly #wanted: SubjectFilter;
  readonly #below: number;
  /** The matching messages below this sequence were covered by earlier steps. */
  #from = 1;
  #left: number;

  private constructor(store: MessageStore, filter: string, below: number, max: number) {
    this.#store = store;
    this.#filter = filter;
    this.#wanted = wantedBy(filter);
    this.#below = below;
    this.#left = max;
  }

  /** Returns null if the purge is fast enough as a single entry. Throws UnreadableError. */
  static of({ filter, sequence, keep }: PurgeRequest, store: MessageStore): WidePurge | null {
    const { messages, lastSequence } = store.state;
    const isAll = filter === "" || filter === ">";
    const isWhole = isAll && keep === 0 && (sequence === 0 || sequence > lastSequence);
    if (messages <= maxRemovalsPerStep || isWhole || sequence === 1) {
      return null;
    }
    const below = sequence > 0 ? sequence : lastSequence + 1;
    const wanted = wantedBy(filter);
    if (!isAll && keep === 0) {
      // The matches are not counted in full, because a wildcard may match a very large number of subjects.
      return hasMore(store, wanted, maxRemovalsPerStep)
        ? new WidePurge(store, filter, below, Number.POSITIVE_INFINITY)
        : null;
    }
    const matching = isAll ? messages : store.count(wanted, 1);
    return matching - keep <= maxRemovalsPerStep
      ? null
      : new WidePurge(store, isAll ? "" : filter, below, matching - keep);
  }

  /** Proposes the next step. Returns whether there is more to do. */
  step(propose: Propose): boolean {
    const filter = this.#filter;
    const from = Math.min(this.#store.nextPresent(this.#from), this.#below);
    const end = Math.min(this.#below, from + maxScanned);
    const max = Math.min(this.#left, maxRemovalsPerStep);
    const cut = attemptRead(() => cutBehind(this.#store, this.#wanted, from, max, end));
    if (cut === "unavailable") {
      this.removed = cut;
      return this.#finish(propose);
    }
    const { below, messages } = cut;
    if (messages > 0) {
      propose({ kind: "clear", filter, from, below }, (removed) => {
        const sum = this.removed;
        this.removed =
          sum === "unavailable" || removed === "unavailable" ? "unavailable" : sum + removed;
      });
      this.#left -= messages;
    }
    this.#from = messages === max ? below : end;
    return (this.#left > 0 && this.#from < this.#below) || this.#finish(propose);
  }

  #finish(propose: Propose): false {
    propose({ kind: "purged", filter: this.#filter });
    this.isDone = true;
    return false;
  }
}

function hasMore(store: MessageStore, wanted: SubjectFilter, max: number): boolean {
  let found = 0;
  store.eachSubject(wanted, (_subject, { messages }) => {
    found += messages;
    return found <= max;
  });
  return found > max;
}

function wantedBy(filter: string): SubjectFilter {
  return new SubjectFilter(filter === "" || filter === ">" ? [] : [filter]);
}
