// Decides what a stream lets go of: for its limits of messages, bytes and messages of a subject, and for nobody needs it any
// more. Only who leads the stream asks; what it decides is proposed, message by message. The age of messages is in expiry.ts.

import { unreachable } from "../../base/assert.ts";
import type { MessageStore } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import type { OnCommitted } from "./committer.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import type { FilterGroup, FilterGroups } from "./filter-groups.ts";
import { type GradualChanges, stepMost } from "./gradual-changes.ts";
import { isOverLimits, LimitsAhead } from "./limits-ahead.ts";
import type { RemoveEntry, StreamEntry } from "./stream-entry.ts";
import type { StreamListener } from "./stream-listener.ts";

/** Messages asked about in one turn, if most are still needed: a millisecond or two. */
const lookedAtMost = 1000;
/** Of a stream with replicas, for each commit. */
const subjectsAheadMost = 4096;

export interface RetentionDeps {
  readonly store: MessageStore;
  readonly groups: FilterGroups;
  readonly changes: GradualChanges;
  readonly config: StreamConfig;
  readonly propose: (entry: StreamEntry, onCommitted?: OnCommitted) => number;
  /** What is proposed is not applied before propose() returns. */
  readonly appliesLater: boolean;
  /** False: nothing can be removed any more. */
  readonly isAlive: () => boolean;
  /** What nobody needs from there on was removed, as far as it could be read since there were so many failed reads. */
  readonly onUnread: (from: number, failedReads: number) => void;
}

export class Retention {
  readonly #deps: RetentionDeps;
  readonly #store: MessageStore;
  readonly #groups: FilterGroups;
  readonly #removed: RemoveEntry = {
    kind: "remove",
    sequence: 0,
    erases: false,
    isAcknowledged: false,
  };
  readonly #message: MessageView = new MessageView();
  #config: StreamConfig;
  /** Whether a message may push out others: asked for every message. */
  #hasLimits = false;
  /** Subjects that had too many messages when the limits became narrower. */
  #over: string[] = [];
  #isBehind = false;
  /** Removals that are proposed and not applied, where that takes its time. */
  #awaited = 0;
  readonly #onApplied = (): void => {
    this.#awaited--;
  };

  constructor(deps: RetentionDeps) {
    this.#deps = deps;
    this.#store = deps.store;
    this.#groups = deps.groups;
    this.#config = deps.config;
    this.configure(deps.config);
  }

  configure(config: StreamConfig): void {
    this.#config = config;
    const makesRoom = config.discard === "old" && (config.maxMessages > 0 || config.maxBytes > 0);
    this.#hasLimits = makesRoom || config.maxMessagesPerSubject > 0;
  }

  /** An entry was applied that may have stored messages; `isLast` of those that were applied together. */
  enforceAfter(entry: StreamEntry, isLast: boolean): void {
    if (this.#deps.appliesLater) {
      this.#noteSubjects(entry);
      if (isLast) {
        this.#enforceAhead();
      }
      return;
    }
    const stored = this.#hasLimits ? storedBy(entry) : 0;
    if (stored === 0) {
      return;
    }
    if (this.#config.maxMessagesPerSubject > 0) {
      this.#enforceSubjects(entry);
    }
    // Who is behind need not catch up because of one message, but must not fall back further.
    this.#makeRoom(this.#isBehind ? stored + 1 : Number.POSITIVE_INFINITY);
  }

  #noteSubjects(entry: StreamEntry): void {
    if (this.#config.maxMessagesPerSubject <= 0) {
      return;
    }
    if (entry.kind === "append") {
      this.#over.push(entry.subject);
    } else if (entry.kind === "batch") {
      for (const { subject } of entry.drafts) {
        this.#over.push(subject);
      }
    } else if (entry.kind === "run") {
      entry.rewind();
      while (entry.next()) {
        this.#over.push(entry.subject);
      }
    }
  }

  /** What is too much by now is proposed to go; when that is applied it is looked at again. */
  #enforceAhead(): void {
    let goesOn = this.#over.length > 0 || this.#isFull;
    while (goesOn && this.#awaited === 0) {
      const subjects = new Set(this.#over.splice(-subjectsAheadMost));
      goesOn = this.#over.length > 0;
      for (const entry of new LimitsAhead(this.#store, this.#config).entriesFor(
        subjects,
        !goesOn,
      )) {
        this.#awaited++;
        this.#deps.propose(entry, this.#onApplied);
      }
    }
  }

  #enforceSubjects(entry: StreamEntry): void {
    const most = this.#config.maxMessagesPerSubject;
    const more = this.#isBehind ? 1 : Number.POSITIVE_INFINITY;
    if (entry.kind === "append") {
      this.#enforceSubject(entry.subject, most, 1 + more);
    } else if (entry.kind === "batch") {
      for (const { subject } of entry.drafts) {
        this.#enforceSubject(subject, most, 1 + more);
      }
    } else if (entry.kind === "run") {
      entry.rewind();
      while (entry.next()) {
        this.#enforceSubject(entry.subject, most, entry.count + more);
      }
    }
  }

  #enforceSubject(subject: string, most: number, atOnce: number): void {
    const { failedReads } = this.#store;
    this.#downTo(subject, most, atOnce);
    if (this.#store.failedReads !== failedReads && !this.#over.includes(subject)) {
      this.#over.push(subject);
    }
  }

  /** The stream is led here from now on. */
  enforceAll(): void {
    this.#awaited = 0;
    this.#over = this.#subjectsOver(this.#config.maxMessagesPerSubject);
    do {
      this.enforce();
    } while (this.#isBehind);
  }

  /** The limits may be narrower now: enforces them as far as one turn allows. */
  narrow(config: StreamConfig): void {
    const former = this.#config.maxMessagesPerSubject;
    const most = config.maxMessagesPerSubject;
    this.configure(config);
    if (most <= 0 || former <= 0 || most < former) {
      this.#over = this.#subjectsOver(most);
    }
    this.enforce();
  }

  /** Calls onDone when there is no more than the limits allow; removes the rest until then, a step a turn. */
  whenEnforced(onDone: () => void): void {
    if (!this.#isBehind) {
      onDone();
      return;
    }
    const { changes, isAlive } = this.#deps;
    changes.add(() => {
      if (isAlive()) {
        this.enforce();
      }
      const goesOn = this.#isBehind && isAlive();
      if (!goesOn) {
        onDone();
      }
      return goesOn;
    });
  }

  /** One step. */
  enforce(): void {
    if (this.#deps.appliesLater) {
      this.#enforceAhead();
      return;
    }
    const most = this.#config.maxMessagesPerSubject;
    let left = stepMost - this.#makeRoom(stepMost);
    while (left > 0) {
      const subject = this.#over.pop();
      if (subject === undefined) {
        break;
      }
      const { failedReads } = this.#store;
      left -= this.#downTo(subject, most, left);
      const isUnread = this.#store.failedReads !== failedReads;
      if (left === 0 || isUnread) {
        this.#over.push(subject);
      }
      if (isUnread) {
        break;
      }
    }
    this.#isBehind = left === 0;
  }

  /** A consumer is done with the message. Gives whether nobody else needs it. */
  isDone(sequence: number, by: StreamListener): boolean {
    switch (this.#config.retention) {
      case "limits":
        return false;
      case "workqueue":
        // Filters of a work queue's consumers never overlap.
        return true;
      case "interest":
        return this.#groups.listenerCount === 1 || !this.#isNeeded(sequence, by);
      default:
        return unreachable(this.#config.retention);
    }
  }

  /** Messages from `from` on that nobody needs; `leaving` counts no more. Many go step by step. */
  removeUnneeded(from: number, leaving: StreamListener | null): void {
    const { changes, isAlive, propose } = this.#deps;
    const others = this.#groups.listenerCount - (leaving === null ? 0 : 1);
    if (others === 0) {
      const below = this.#store.state.lastSequence + 1;
      propose({ kind: "purge", filter: "", below, isFew: false });
      return;
    }
    let next = this.#removeSome(from, leaving);
    if (next > 0) {
      // The one that leaves is gone by then.
      changes.add(() => {
        next = isAlive() && this.#config.retention !== "limits" ? this.#removeSome(next, null) : 0;
        return next > 0;
      });
    }
  }

  /** Gives where to go on; 0 is the end. */
  #removeSome(from: number, leaving: StreamListener | null): number {
    const found: number[] = [];
    const { failedReads } = this.#store;
    const next = this.#unneeded(from, leaving, found);
    for (const sequence of found) {
      this.#remove(sequence);
    }
    this.#deps.onUnread(from, failedReads);
    return next;
  }

  /**
   * Into `found`: messages from `from` on that nobody needs, in order, as many as one turn may look for. Gives where to go
   * on; 0 is the end. `leaving` counts no more. What no consumer of a work queue wants waits for one.
   */
  #unneeded(from: number, leaving: StreamListener | null, found: number[]): number {
    const isQueue = this.#config.retention === "workqueue";
    let next = from;
    for (let looked = 0; this.#store.next(SubjectFilter.all, next, this.#message); looked++) {
      if (found.length === stepMost || looked === lookedAtMost) {
        return next;
      }
      const { sequence } = this.#message;
      const groups = this.#groups.matching(this.#message.subject);
      if (!(isQueue && groups.length === 0) && !isNeededBy(groups, sequence, leaving)) {
        found.push(sequence);
      }
      next = sequence + 1;
    }
    return 0;
  }

  #subjectsOver(most: number): string[] {
    const over: string[] = [];
    if (most > 0) {
      this.#store.eachSubject(SubjectFilter.all, (subject, totals) => {
        if (totals.messages > most) {
          over.push(subject);
        }
        return true;
      });
    }
    return over;
  }

  /** Gives how many messages went, at most `atOnce`. */
  #makeRoom(atOnce: number): number {
    let removed = 0;
    while (removed < atOnce && this.#isFull && this.#remove(this.#store.state.firstSequence)) {
      removed++;
    }
    return removed;
  }

  /** Of a subject, its oldest until `most` are left, but not more than `atOnce`. Gives how many that were. */
  #downTo(subject: string, most: number, atOnce: number): number {
    let removed = 0;
    while (removed < atOnce) {
      const sequence = this.#store.firstAbove(subject, most);
      if (sequence === 0 || !this.#remove(sequence)) {
        break;
      }
      removed++;
    }
    return removed;
  }

  #remove(sequence: number): boolean {
    this.#removed.sequence = sequence;
    return this.#deps.propose(this.#removed) > 0;
  }

  get #isFull(): boolean {
    const { messages, bytes } = this.#store.state;
    return isOverLimits(this.#config, messages, bytes);
  }

  #isNeeded(sequence: number, leaving: StreamListener | null): boolean {
    if (!this.#groups.isFiltering) {
      return isNeededBy(this.#groups.matching(""), sequence, leaving);
    }
    // A message that is not there needs no decision: it counts as needed.
    return (
      !this.#store.read(sequence, this.#message) ||
      isNeededBy(this.#groups.matching(this.#message.subject), sequence, leaving)
    );
  }
}

function isNeededBy(
  groups: readonly FilterGroup[],
  sequence: number,
  leaving: StreamListener | null,
): boolean {
  for (const group of groups) {
    for (const listener of group.listeners) {
      if (listener !== leaving && listener.needs(sequence)) {
        return true;
      }
    }
  }
  return false;
}

function storedBy(entry: StreamEntry): number {
  switch (entry.kind) {
    case "append":
      return 1;
    case "run":
      return entry.total;
    case "batch":
      return entry.drafts.length;
    default:
      return 0;
  }
}
