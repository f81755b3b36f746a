// Interest and work-queue retention: removes the messages that no consumer needs any more. It runs on the stream's leader.
// Limits on count and size are in limit-planner.ts, and limits on age in expiry.ts.

import { unreachable } from "../../base/assert.ts";
import type { MessageStore } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { attemptRead, unavailableOrRethrow } from "../store/unreadable.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import type { FilterGroup, FilterGroups } from "./filter-groups.ts";
import { type GradualChanges, maxRemovalsPerStep } from "./gradual-changes.ts";
import type { RemoveEntry, StreamEntry } from "./stream-entry.ts";
import type { StreamListener } from "./stream-listener.ts";

/** The most messages checked in one turn. That takes a millisecond or two. */
const maxScanned = 1000;
/** With more consumers, reading a message is cheaper than asking each of them whether it needs the sequence. */
const maxAskedListeners = 8;

export interface RetentionDeps {
  readonly store: MessageStore;
  readonly groups: FilterGroups;
  readonly changes: GradualChanges;
  readonly stored: { readonly config: StreamConfig };
  readonly propose: (entry: StreamEntry) => void;
  /** False once nothing can be removed any more. */
  readonly isAlive: () => boolean;
  /** A read failed, so unneeded messages from this sequence on may remain. */
  readonly onUnreadable: (from: number) => void;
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
  #cancellations = 0;
  #isSuspended = false;
  #hasSkippedRemoval = false;

  constructor(deps: RetentionDeps) {
    this.#deps = deps;
    this.#store = deps.store;
    this.#groups = deps.groups;
  }

  get #config(): StreamConfig {
    return this.#deps.stored.config;
  }

  /** Called when consumer `by` has finished with a message. Returns whether no other consumer needs it. */
  isDone(sequence: number, by: StreamListener): boolean {
    switch (this.#config.retention) {
      case "limits":
        return false;
      case "workqueue":
        // Filters of a work queue's consumers never overlap.
        return true;
      case "interest":
        return (
          !this.#isSuspended && (this.#groups.listenerCount === 1 || !this.#isNeeded(sequence, by))
        );
      default:
        return unreachable(this.#config.retention);
    }
  }

  /** Removes the messages at or after `from` that no consumer other than `leaving` needs. Large removals take several turns. */
  removeUnneeded(from: number, leaving: StreamListener | null): void {
    if (this.#isSuspended) {
      this.#hasSkippedRemoval = true;
      return;
    }
    const { changes, isAlive, propose } = this.#deps;
    const others = this.#groups.listenerCount - (leaving === null ? 0 : 1);
    if (others === 0) {
      const below = this.#store.state.lastSequence + 1;
      if (below > 1) {
        propose({ kind: "purge", filter: "", below, isFew: false });
      }
      return;
    }
    let next = this.#removeSome(from, leaving);
    if (next > 0) {
      const cancellations = this.#cancellations;
      // By the next step, the `leaving` consumer has been removed.
      changes.add(() => {
        const mayContinue = isAlive() && this.#cancellations === cancellations;
        next =
          mayContinue && this.#config.retention !== "limits" ? this.#removeSome(next, null) : 0;
        return next > 0;
      });
    }
  }

  /** Call this while only some consumers are listening. Until `resume`, no message is removed that another one may need. */
  suspend(): void {
    this.#isSuspended = true;
    this.cancelRemovals();
  }

  /** Call this once all consumers are listening. Removes what would have been removed meanwhile, or before a crash. */
  resume(): void {
    const { retention } = this.#config;
    const hasLostConsumer = this.#hasSkippedRemoval && retention === "interest";
    this.#isSuspended = false;
    this.#hasSkippedRemoval = false;
    if (hasLostConsumer || (retention !== "limits" && this.#groups.listenerCount > 0)) {
      this.removeUnneeded(1, null);
    }
  }

  /** Ends the running `removeUnneeded` calls. Stopped consumers do not listen, so their messages would appear to be unneeded. */
  cancelRemovals(): void {
    this.#cancellations++;
  }

  /** Returns the sequence to continue from, or 0 when finished. */
  #removeSome(from: number, leaving: StreamListener | null): number {
    const found: number[] = [];
    const next = attemptRead(() => this.#unneeded(from, leaving, found));
    for (const sequence of found) {
      this.#removed.sequence = sequence;
      this.#deps.propose(this.#removed);
    }
    if (next === "unavailable") {
      this.#deps.onUnreadable(from);
      return 0;
    }
    return next;
  }

  /**
   * Appends to `found`, in order and within one turn's limits, the sequences at or after `from` that no consumer other than
   * `leaving` needs. Returns the sequence to continue from, or 0 when finished. A work queue keeps messages that match no
   * consumer.
   */
  #unneeded(from: number, leaving: StreamListener | null, found: number[]): number {
    const isQueue = this.#config.retention === "workqueue";
    let next = from;
    for (let scanned = 0; ; scanned++) {
      const present = this.#store.nextPresent(next);
      if (present === Number.POSITIVE_INFINITY) {
        return 0;
      }
      if (found.length === maxRemovalsPerStep || scanned === maxScanned) {
        return next;
      }
      next = present + 1;
      if (
        !this.#isNeededOnAnySubject(present, leaving) &&
        this.#store.describe(present, this.#message)
      ) {
        const groups = this.#groups.matching(this.#message.subject);
        if (!(isQueue && groups.length === 0) && !isNeededBy(groups, present, leaving)) {
          found.push(present);
        }
      }
    }
  }

  /** Saves reading the message in the usual cases: consumers without filters, or a work queue with a few. */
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
    try {
      // An absent message counts as needed, so that no removal is proposed for it.
      return (
        !this.#store.describe(sequence, this.#message) ||
        isNeededBy(this.#groups.matching(this.#message.subject), sequence, leaving)
      );
    } catch (failure) {
      unavailableOrRethrow(failure);
      this.#deps.onUnreadable(sequence);
      return true;
    }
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
