// Removes messages from a stream and notifies the schedules and the consumers whose filter matches.
// Only apply.ts calls it. A removal that fails to read a message does not throw. It is handed to
// `onUnfinished`, to be applied again later.

import { TextBytes } from "../../../base/text-bytes.ts";
import { hasWildcard } from "../../../subjects/subject.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead, UnreadableError, unavailableOrRethrow } from "../../store/unreadable.ts";
import type { FilterGroup, FilterGroups } from "../filter-groups.ts";
import type { RemovedIds } from "../publish/removed-ids.ts";
import type { ScheduleTable } from "../schedule/schedule-table.ts";
import type { ClearEntry, PurgeEntry, Removed, RemoveEntry } from "../stream-entry.ts";
import type { StreamListener } from "../stream-listener.ts";
import { type LimitRemovals, type StreamLimit, streamLimit } from "./limit-removals.ts";

/**
 * Up to this many removals are reported to listeners individually. More are reported as one purge.
 */
export const maxIndividualNotifications = 16;
/**
 * A wide purge reports its progress to the listeners after this many removals, or after passing
 * this many sequences.
 */
const progressMessages = 2048;
const progressSequences = 8192;
/**
 * In a step of a purge with at most this many messages, the matches are searched one by one,
 * because their positions may be cached.
 */
const maxSearchedMessages = 512;

const noListeners: readonly StreamListener[] = [];

export class Removal {
  /** Null unless the configuration allows schedules. */
  schedules: ScheduleTable | null = null;
  readonly #store: MessageStore;
  readonly #groups: FilterGroups;
  readonly #removedIds: RemovedIds | null;
  readonly #limitRemovals: LimitRemovals;
  readonly #onUnfinished: (entry: PurgeEntry | RemoveEntry) => void;
  readonly #message: MessageView = new MessageView();
  readonly #subject: TextBytes = new TextBytes();
  /** True while messages are being removed by a purge. */
  #isPurging = false;
  /**
   * The messages that a wide purge has removed since it last reported its progress, and the first
   * of their sequences.
   */
  #unreported = 0;
  #unreportedFrom: number = Number.POSITIVE_INFINITY;
  /**
   * The sequence that a wide purge has reached; 0 if no step has been applied since the last one
   * ended.
   */
  #clearedBelow = 0;

  constructor(
    store: MessageStore,
    groups: FilterGroups,
    removedIds: RemovedIds | null,
    limitRemovals: LimitRemovals,
    onUnfinished: (entry: PurgeEntry | RemoveEntry) => void,
  ) {
    this.#onUnfinished = onUnfinished;
    this.#store = store;
    this.#groups = groups;
    this.#removedIds = removedIds;
    this.#limitRemovals = limitRemovals;
  }

  one(entry: RemoveEntry): Removed {
    const { sequence, erases, isAcknowledged } = entry;
    const { messages } = this.#store.state;
    const hasNoInterest = isAcknowledged && this.schedules === null;
    try {
      const isRemoved = hasNoInterest
        ? this.#removeSilently(sequence, erases)
        : this.#removeAndNotify(sequence, erases);
      return isRemoved ? 1 : 0;
    } catch (failure) {
      return this.#interrupted(failure, { ...entry }, messages);
    }
  }

  /**
   * Removes all matching messages with a sequence less than `below` and returns their number. An
   * empty filter means all subjects.
   */
  purge(filter: string, below: number, isFew: boolean, isEviction = false): Removed {
    const { messages } = this.#store.state;
    const isBulk = !isFew && isAll(filter);
    const limit = isBulk ? this.#limitRemovals.limitBelow(below, isEviction) : null;
    const expiring = limit === null ? noListeners : [...this.#groups.listeners()];
    for (const listener of expiring) {
      listener.onExpiring?.(below, limit ?? streamLimit.maxAge);
    }
    this.#isPurging = !isEviction;
    try {
      return isAll(filter)
        ? this.#purgeAll(below, isFew)
        : this.#purgeFiltered(filter, below, isFew);
    } catch (failure) {
      return this.#interrupted(failure, { kind: "purge", filter, below, isFew: false }, messages);
    } finally {
      this.#isPurging = false;
      for (const listener of expiring) {
        listener.onExpired?.(below, limit ?? streamLimit.maxAge);
      }
    }
  }

  /**
   * Called before a rollup of all subjects is stored. A large stream is purged first, because
   * emptying it is a single bulk operation.
   */
  beforeFullRollup(sequence: number): void {
    if (this.#store.state.messages > maxIndividualNotifications) {
      this.purge("", sequence, false);
    }
  }

  /** Removes the earlier messages that a rollup message replaces. */
  rollUp(filter: string, below: number): void {
    const { messages } = this.#store.state;
    const found = isAll(filter)
      ? messages - 1
      : this.#store.index.messagesOf(this.#subject.set(filter));
    this.purge(filter, below, found <= maxIndividualNotifications);
  }

  /**
   * Evicts the messages of a literal subject that are older than `sequence`. `isLast` means that
   * this message is the subject's last one, which is not certain when a log is replayed.
   */
  replace(subject: TextBytes, sequence: number, isLast: boolean): void {
    const store = this.#store;
    const { messages } = store.state;
    const kept = isLast ? 1 : 0;
    try {
      let first = store.firstAbove(subject, kept);
      while (first > 0 && first < sequence && this.#removeSilently(first, false)) {
        this.#notify(first, subject);
        first = store.firstAbove(subject, kept);
      }
    } catch (failure) {
      this.#interrupted(
        failure,
        { kind: "purge", filter: subject.text, below: sequence, isFew: false },
        messages,
      );
    }
  }

  /** Applies one step of a wide purge. Listeners receive `onPurged` only after the last step. */
  clear(entry: ClearEntry): Removed {
    const { messages } = this.#store.state;
    const removed = this.#clear(entry);
    this.#unreportedFrom = Math.min(this.#unreportedFrom, entry.from);
    this.#unreported += messages - this.#store.state.messages;
    this.#clearedBelow = Math.max(this.#clearedBelow, entry.below);
    const isFar = entry.below - this.#unreportedFrom >= progressSequences;
    if (this.#unreported >= progressMessages || isFar) {
      this.#reportProgress(entry.below);
    }
    return removed;
  }

  /** Applies the end of a wide purge. */
  cleared(filter: string): void {
    const below = this.#clearedBelow;
    this.#clearedBelow = 0;
    this.#reportProgress(below);
    this.#notifyPurged(filter, below > 0);
  }

  #reportProgress(below: number): void {
    const from = Math.min(this.#unreportedFrom, below);
    this.#unreported = 0;
    this.#unreportedFrom = Number.POSITIVE_INFINITY;
    for (const listener of this.#groups.listeners()) {
      listener.onPurging?.(from, below);
    }
  }

  #clear({ filter, from, below }: ClearEntry): Removed {
    const { messages } = this.#store.state;
    try {
      if (isAll(filter)) {
        return this.#removeSilentlyBelow(below);
      }
      return this.#adjustingBacklogs(() => this.#clearMatching(filter, from, below));
    } catch (failure) {
      return this.#interrupted(failure, { kind: "purge", filter, below, isFew: false }, messages);
    }
  }

  /**
   * Runs a bulk removal, and reports its sequences once per listener. A message is matched once,
   * however many share a filter.
   */
  #adjustingBacklogs(remove: () => number): number {
    if (this.#groups.listenerCount === 0) {
      return remove();
    }
    const { index } = this.#store;
    const removed = new Map<FilterGroup, number[]>();
    const byGroups = new Map<readonly FilterGroup[], number[][]>();
    const listsOf = (groups: readonly FilterGroup[]): number[][] =>
      groups.map((group) => removed.getOrInsertComputed(group, () => []));
    index.removedLists = (subject): readonly number[][] =>
      byGroups.getOrInsertComputed(this.#groups.matchingBytes(subject), listsOf);
    try {
      return remove();
    } finally {
      index.removedLists = null;
      for (const [{ listeners }, sequences] of removed) {
        sequences.sort((one, other) => one - other);
        for (const { backlog } of listeners) {
          backlog?.removedMany(sequences);
        }
      }
    }
  }

  /** Notifies the schedules and the affected listeners of a bulk removal. */
  #notifyPurged(filter: string, isReported = false): void {
    this.schedules?.purged();
    for (const group of [...this.#groups.touching(filter)]) {
      for (const listener of [...group.listeners]) {
        listener.onPurged(isAll(filter), isReported);
      }
    }
  }

  /**
   * Reports the messages that were removed before a read failed, and hands on the entry that
   * finishes the removal.
   */
  #interrupted(failure: unknown, retry: PurgeEntry | RemoveEntry, messagesBefore: number): Removed {
    const result = unavailableOrRethrow(failure);
    if (this.#store.state.messages < messagesBefore) {
      this.#removedIds?.removedMany();
      this.#notifyPurged(retry.kind === "purge" ? retry.filter : "");
    }
    this.#onUnfinished(retry);
    return result;
  }

  get #hasListeners(): boolean {
    return this.#groups.listenerCount > 0 || this.schedules !== null;
  }

  #removeAndNotify(sequence: number, erases: boolean): boolean {
    if (!this.#hasListeners) {
      return this.#removeSilently(sequence, erases);
    }
    const message = this.#message;
    const isRead = this.#store.describe(sequence, message);
    const subject = this.#subject.copy(
      message.bytes,
      message.subjectStart,
      isRead ? message.subjectLength : 0,
    );
    if (!this.#removeSilently(sequence, erases)) {
      return false;
    }
    if (isRead) {
      this.#notify(sequence, subject);
    }
    return true;
  }

  #purgeAll(below: number, isFew: boolean): number {
    const { state } = this.#store;
    let removed = 0;
    if (isFew) {
      // A listener must see the stream as it is directly after each removal.
      removed = this.#hasListeners ? 0 : this.#removeFew(Math.min(below, state.lastSequence));
      while (state.messages > 0 && state.firstSequence < below) {
        if (!this.#removeAndNotify(state.firstSequence, false)) {
          break;
        }
        removed++;
      }
      this.#store.integrity?.removeLost(0, below - 1);
      return removed;
    }
    const former = state.firstSequence;
    removed = this.#removeSilentlyBelow(below);
    if (below > state.lastSequence + 1) {
      this.#store.skipTo(below);
    }
    if (removed > 0 || state.firstSequence !== former) {
      this.#notifyPurged("");
    }
    return removed;
  }

  /**
   * Removes the oldest messages as one range. Unlike after a large purge, only their own IDs are
   * recorded.
   */
  #removeFew(below: number): number {
    const store = this.#store;
    const { firstSequence } = store.state;
    if (firstSequence >= below) {
      return 0;
    }
    if (this.#removedIds?.recordsEach === true) {
      for (let at = firstSequence; at < below; at = store.nextPresent(at + 1)) {
        this.#removedIds.removed(at);
      }
    }
    return store.removeBelow(below);
  }

  #purgeFiltered(filter: string, below: number, isFew: boolean): number {
    const remove = (): number =>
      hasWildcard(filter)
        ? this.#removeSubjects(SubjectFilter.of(filter), below, isFew)
        : this.#removeSubject(filter, below, isFew);
    const removed = isFew ? remove() : this.#adjustingBacklogs(remove);
    if (removed > 0 && !isFew) {
      this.#notifyPurged(filter);
    }
    return removed;
  }

  /** An unreadable message of one subject does not keep the other subjects from being purged. */
  #removeSubjects(wanted: SubjectFilter, below: number, notifiesEach: boolean): number {
    const subjects: string[] = [];
    this.#store.eachSubject(wanted, (subject, { first }) => {
      if (first < below) {
        subjects.push(subject);
      }
      return true;
    });
    let removed = 0;
    let isComplete = true;
    for (const subject of subjects) {
      const result = attemptRead(() => this.#removeSubject(subject, below, notifiesEach));
      isComplete &&= result !== "unavailable";
      removed += result === "unavailable" ? 0 : result;
    }
    if (!isComplete) {
      throw new UnreadableError("some subjects could not be purged");
    }
    return removed;
  }

  #clearMatching(filter: string, from: number, below: number): number {
    const [store, message, wanted] = [this.#store, this.#message, SubjectFilter.of(filter)];
    const { messages } = store.state;
    const isLong = store.index.countBetween(from, below - 1) > maxSearchedMessages;
    const onRemoved = (sequence: number): void => this.#removedIds?.removed(sequence);
    let next = isLong ? (store.removeMatching?.(wanted, from, below, onRemoved) ?? from) : from;
    let removed = messages - store.state.messages;
    if (!hasWildcard(filter)) {
      return removed + this.#removeSubject(filter, below, false);
    }
    while (next < below && store.describeNext(wanted, next, message, below - 1)) {
      next = message.sequence + 1;
      removed += this.#removeSilently(message.sequence, false) ? 1 : 0;
    }
    return removed;
  }

  /** Uses only the subject index, so no message data is read. */
  #removeSubject(subject: string, below: number, notifiesEach: boolean): number {
    const shouldNotify = notifiesEach && this.#hasListeners;
    let removed = 0;
    let totals = this.#store.subjectTotals(subject);
    while (totals !== null && totals.first < below) {
      const sequence = totals.first;
      if (!this.#removeSilently(sequence, false)) {
        break;
      }
      removed++;
      if (shouldNotify) {
        this.#notify(sequence, this.#subject.set(subject));
      }
      totals = this.#store.subjectTotals(subject);
    }
    return removed;
  }

  #removeSilently(sequence: number, erases: boolean): boolean {
    const isRemoved = this.#store.remove(sequence, erases);
    if (isRemoved) {
      this.#removedIds?.removed(sequence);
    }
    return isRemoved;
  }

  #removeSilentlyBelow(below: number): number {
    const remove = (): number => this.#store.removeBelow(below);
    const isCounted = this.#groups.listeners().some(({ backlog }) => backlog?.reachesBelow(below));
    const removed = isCounted ? this.#adjustingBacklogs(remove) : remove();
    if (removed > 0) {
      this.#removedIds?.removedMany();
    }
    return removed;
  }

  #notify(sequence: number, subject: TextBytes): void {
    this.schedules?.removed(sequence);
    const limit = this.#limitRemovals.limitOf(sequence);
    for (const group of this.#groups.matchingBytes(subject)) {
      this.#notifyGroup(group, sequence, limit);
    }
  }

  #notifyGroup({ listeners }: FilterGroup, sequence: number, limit: StreamLimit | null): void {
    if (listeners.length === 1) {
      listeners[0]?.onRemoved(sequence, this.#isPurging, limit);
      return;
    }
    // The list is copied because a listener may remove itself or another.
    for (const listener of [...listeners]) {
      listener.onRemoved(sequence, this.#isPurging, limit);
    }
  }
}

function isAll(filter: string): boolean {
  return filter === "" || filter === ">";
}
