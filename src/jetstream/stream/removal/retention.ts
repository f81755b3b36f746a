// Interest and work-queue retention: removes the messages that no consumer needs any more. It runs
// on the stream's leader. Limits on count and size are in limit-planner.ts, and limits on age in
// expiry.ts.

import { unreachable } from "../../../base/assert.ts";
import type { Gradual } from "../../../base/gradual.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import type { Timers } from "../../../ports/timers.ts";
import { maxStepCost } from "../../store/index/search-costs.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import type { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead, unavailableOrRethrow } from "../../store/unreadable.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import type { FilterGroup, FilterGroups } from "../filter-groups.ts";
import type { RemoveEntry, StreamEntry } from "../stream-entry.ts";
import type { StreamListener } from "../stream-listener.ts";
import { isFinished, isWorker } from "../work-queue/finished-jobs.ts";
import { type GradualChanges, maxRemovalsPerStep } from "./gradual-changes.ts";
import { RetentionPauses, type RetentionPausesDeps } from "./retention-pauses.ts";
import { WaitingRemovals } from "./waiting-removals.ts";

/** The most messages checked in one turn. That takes a millisecond or two. */
const maxScanned = 1000;
/** A step of a search counts as this many checked messages. */
const scannedPerSearchStep = 125;
/**
 * With more consumers, reading a message is cheaper than asking each of them whether it needs the
 * sequence.
 */
const maxAskedListeners = 8;

/**
 * With more ranges waiting to be checked, they are merged into one that includes the sequences
 * between them.
 */
const maxWaitingRanges = 256;

interface Range {
  from: number;
  upTo: number;
  /** If set, only the messages that match it can have become unneeded. */
  readonly filter?: SubjectFilter | undefined;
  /** The unfinished search for the first match at or after `from`. */
  seeking?: Gradual<number> | undefined;
}

export interface RetentionDeps extends Pick<RetentionPausesDeps, "budget" | "view"> {
  readonly store: MessageStore;
  readonly groups: FilterGroups;
  readonly changes: GradualChanges;
  readonly timers: Timers;
  readonly stored: { readonly config: StreamConfig };
  readonly propose: (entry: StreamEntry) => void;
  /** Includes the messages in flight. */
  readonly lastSequence: () => number;
  /** False once nothing can be removed any more. */
  readonly isAlive: () => boolean;
  /** A read failed, so unneeded messages from this sequence on may remain. */
  readonly onUnreadable: (from: number) => void;
  readonly guarded: (work: (sequence: number) => void) => (sequence: number) => unknown;
}

export class Retention {
  readonly loading: WaitingRemovals;
  readonly pauses: RetentionPauses;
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
  readonly #subject: TextBytes = new TextBytes();
  /**
   * The disjoint ranges of the sweep that is under way, and those of the next one. Other changes
   * get their turn in between.
   */
  #sweeping: Range[] = [];
  #waiting: Range[] = [];
  #isSweepQueued = false;
  #cancellations = 0;
  #isSuspended = false;
  #hasSkippedRemoval = false;

  constructor(deps: RetentionDeps) {
    this.#deps = deps;
    this.#store = deps.store;
    this.#groups = deps.groups;
    this.pauses = new RetentionPauses({
      ...deps,
      remove: (sequence) => this.#removeLoaded(sequence),
    });
    this.loading = new WaitingRemovals(
      deps.store,
      deps.guarded((sequence) => this.#removeLoaded(sequence)),
    );
  }

  get #config(): StreamConfig {
    return this.#deps.stored.config;
  }

  /**
   * Called when consumer `by` has finished with a message. Returns whether no other consumer needs
   * it.
   */
  isDone(sequence: number, by: StreamListener): boolean {
    switch (this.#config.retention) {
      case "limits":
        return false;
      case "workqueue":
        return !this.#isSuspended && (!this.#groups.hasSourcing || this.#isJobDone(sequence, by));
      case "interest":
        return (
          !this.#isSuspended && (this.#groups.listenerCount === 1 || !this.#isNeeded(sequence, by))
        );
      default:
        return unreachable(this.#config.retention);
    }
  }

  /**
   * A job must be finished, and every copy must have it. Other workers do not matter, because one
   * acknowledgement finishes a job even if another worker's filter matches it too.
   */
  #isJobDone(sequence: number, by: StreamListener): boolean {
    if (this.#groups.listenerCount === 1 && by.reservations?.isEmpty !== false) {
      return true;
    }
    const groups = this.#groupsOf(sequence);
    if (groups === null) {
      return false;
    }
    for (const group of groups) {
      for (const listener of group.listeners) {
        if (listener !== by && !isWorker(listener) && listener.needs(sequence)) {
          return false;
        }
      }
    }
    return isWorker(by) || isFinished(groups, this.#message, true);
  }

  /** No consumer needed the message when it was acknowledged, but a newer one may. */
  #removeLoaded(sequence: number): void {
    const { retention } = this.#config;
    if (!this.#deps.isAlive() || this.#store.nextPresent(sequence) !== sequence) {
      return;
    }
    if (this.pauses.keeps(sequence)) {
      return;
    }
    const mayCheck = retention === "interest" && !this.#isSuspended;
    if (retention === "workqueue" || (mayCheck && !this.#isNeeded(sequence, null))) {
      this.#deps.propose({ ...this.#removed, sequence });
    }
  }

  /**
   * Removes the messages from `from` to `upTo` that no consumer other than `leaving` needs. Large
   * removals take several turns. Messages that do not match `filter` may be skipped.
   */
  removeUnneeded(
    from: number,
    leaving: StreamListener | null,
    upTo: number = this.#deps.lastSequence(),
    filter: SubjectFilter | undefined = leaving?.filter,
  ): void {
    if (this.#isSuspended) {
      this.#hasSkippedRemoval = true;
      return;
    }
    this.#sweepInFlight(upTo);
    const { propose } = this.#deps;
    const others = this.#groups.listenerCount - (leaving === null ? 0 : 1);
    if (others === 0) {
      const below = this.#store.state.lastSequence + 1;
      if (below > 1 && this.#config.retention !== "workqueue") {
        propose({ kind: "purge", filter: "", below, isFew: false });
      }
      return;
    }
    const range = { from, upTo, filter: filter?.isAll ? undefined : filter };
    if (this.#removeSome(range, leaving)) {
      // By the next step, the `leaving` consumer has been removed.
      this.#waiting = merged(this.#waiting, range);
      this.#queueSweep();
    }
  }

  /** Messages in flight were admitted for a consumer that may no longer want them. */
  #sweepInFlight(upTo: number): void {
    const from = this.#store.state.lastSequence + 1;
    if (from > upTo || this.#config.retention !== "interest") {
      return;
    }
    const cancellations = this.#cancellations;
    this.#deps.changes.whenDone(() => {
      if (cancellations === this.#cancellations) {
        this.#waiting = merged(this.#waiting, { from, upTo });
        this.#queueSweep();
      }
    });
  }

  #queueSweep(): void {
    if (this.#isSweepQueued) {
      return;
    }
    this.#isSweepQueued = true;
    let hasBegun = false;
    this.#deps.changes.add(() => {
      if (!hasBegun) {
        hasBegun = true;
        this.#isSweepQueued = false;
        this.#sweeping = this.#waiting.splice(0);
      }
      const [range] = this.#sweeping;
      if (range === undefined || !this.#deps.isAlive() || this.#config.retention === "limits") {
        return false;
      }
      if (!this.#removeSome(range, null)) {
        this.#sweeping.shift();
      }
      return this.#sweeping.length > 0;
    });
  }

  /**
   * Call this while only some consumers are listening. Until `resume`, no message is removed that
   * another one may need.
   */
  suspend(): void {
    this.#isSuspended = true;
    this.cancelRemovals();
  }

  /**
   * Call this once all consumers are listening. Removes what would have been removed meanwhile, or
   * before a crash, unless `keepsUnneeded` is set.
   */
  resume(keepsUnneeded: boolean): void {
    const { retention } = this.#config;
    const hasLostConsumer = this.#hasSkippedRemoval && retention === "interest";
    this.#isSuspended = false;
    this.#hasSkippedRemoval = false;
    const isDue = hasLostConsumer || (retention !== "limits" && this.#groups.listenerCount > 0);
    if (isDue && !keepsUnneeded) {
      this.removeUnneeded(1, null);
    }
  }

  /**
   * Ends the running `removeUnneeded` calls. Stopped consumers do not listen, so their messages
   * would appear to be unneeded.
   */
  cancelRemovals(): void {
    this.#cancellations++;
    this.pauses.cancel();
    this.#sweeping = [];
    this.#waiting = [];
  }

  /** Checks the start of the range, and shortens it. Returns whether a rest remains. */
  #removeSome(range: Range, leaving: StreamListener | null): boolean {
    const found: number[] = [];
    const next = attemptRead(() => this.#unneeded(range, leaving, found));
    for (const sequence of found) {
      if (!this.pauses.keeps(sequence)) {
        this.#removed.sequence = sequence;
        this.#deps.propose(this.#removed);
      }
    }
    if (next === "unavailable") {
      this.#deps.onUnreadable(range.from);
      return false;
    }
    range.from = next;
    return next > 0;
  }

  /**
   * Appends to `found`, in order and within one turn's limits, the sequences of the range that no
   * consumer other than `leaving` needs. Returns the sequence to continue from, or 0 when finished.
   * On a work queue, the job must also be finished.
   */
  #unneeded(range: Range, leaving: StreamListener | null, found: number[]): number {
    const isQueue = this.#config.retention === "workqueue";
    const { search } = this.#store;
    const maxCost = search.cost + maxStepCost;
    let next = Math.max(1, range.from);
    for (let scanned = 0; ; scanned++) {
      const present = this.#nextCandidate(range, next);
      if (present > range.upTo) {
        return 0;
      }
      const isSpent = scanned >= maxScanned || (scanned > 0 && search.cost > maxCost);
      if (found.length === maxRemovalsPerStep || isSpent) {
        return Math.max(next, present);
      }
      if (present === 0) {
        scanned += scannedPerSearchStep;
        continue;
      }
      next = present + 1;
      if (
        !this.#isNeededOnAnySubject(present, leaving) &&
        this.#store.describe(present, this.#message)
      ) {
        const groups = this.#groups.matching(this.#message.subject);
        if (
          (!isQueue || isFinished(groups, this.#message, false)) &&
          !isNeededBy(groups, present, leaving)
        ) {
          found.push(present);
        }
      }
    }
  }

  /**
   * Returns the next sequence to check, Infinity if there is none, or 0 if that takes more steps.
   */
  #nextCandidate(range: Range, from: number): number {
    if (range.filter === undefined) {
      return this.#store.nextPresent(from);
    }
    range.seeking ??= this.#store.search.seekNext(range.filter, from, range.upTo);
    const step = range.seeking.next();
    if (step.done !== true) {
      return 0;
    }
    range.seeking = undefined;
    return step.value;
  }

  /**
   * Saves reading the message in the usual cases: consumers without filters, or a work queue with a
   * few.
   */
  #isNeededOnAnySubject(sequence: number, leaving: StreamListener | null): boolean {
    const groups = this.#groups;
    if (!groups.isFiltering) {
      return isNeededBy(groups.matching(""), sequence, leaving);
    }
    if (this.#config.retention !== "workqueue" || groups.listenerCount > maxAskedListeners) {
      return false;
    }
    for (const listener of groups.listeners()) {
      if (listener === leaving || !listener.needs(sequence)) {
        return false;
      }
    }
    return true;
  }

  #isNeeded(sequence: number, leaving: StreamListener | null): boolean {
    if (!this.#groups.isFiltering) {
      return isNeededBy(this.#groups.matching(""), sequence, leaving);
    }
    const groups = this.#groupsOf(sequence);
    // An absent message counts as needed, so that no removal is proposed for it.
    return groups === null || isNeededBy(groups, sequence, leaving);
  }

  /**
   * Reads a message into `#message`, and returns the groups that match it. Returns null if it is
   * absent or unreadable.
   */
  #groupsOf(sequence: number): readonly FilterGroup[] | null {
    const message = this.#message;
    try {
      if (!this.#store.describe(sequence, message)) {
        return null;
      }
    } catch (failure) {
      unavailableOrRethrow(failure);
      this.#deps.onUnreadable(sequence);
      return null;
    }
    const { bytes, subjectStart, subjectLength } = message;
    return this.#groups.matchingBytes(this.#subject.point(bytes, subjectStart, subjectLength));
  }
}

/** Adds a range to disjoint ones, joining those that it touches. A joined range has no filter. */
function merged(ranges: readonly Range[], added: Range): Range[] {
  const apart: Range[] = [];
  let { from, upTo } = added;
  for (const range of ranges) {
    if (ranges.length < maxWaitingRanges && (range.upTo + 1 < from || range.from - 1 > upTo)) {
      apart.push(range);
    } else {
      from = Math.min(from, range.from);
      upTo = Math.max(upTo, range.upTo);
    }
  }
  return [...apart, apart.length === ranges.length ? added : { from, upTo }];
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
