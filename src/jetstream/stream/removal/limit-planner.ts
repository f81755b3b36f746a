// Decides which messages a stream's `max_msgs`, `max_bytes` and `max_msgs_per_subject` push out. It
// runs on the leader, against a view that includes the entries in flight, so a replicated stream
// keeps exactly what an unreplicated one keeps. A publish either replaces the messages of its
// subject, or its evictions are proposed directly after it and its acknowledgement waits for them.

import { TextBytes } from "../../../base/text-bytes.ts";
import { hasWildcardBytes } from "../../../subjects/subject.ts";
import { WalkPosition } from "../../../subjects/subject-walk.ts";
import { endOfRange, maxStepCost } from "../../store/index/search-costs.ts";
import { endOfCached } from "../../store/message-reads.ts";
import type { MessageStore, SubjectTotals } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead, unavailableOrRethrow } from "../../store/unreadable.ts";
import type { Committer, OnCommitted } from "../committer.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import type { MessageDraft } from "../publish/message-draft.ts";
import type { BatchEntry, Removed, StreamEntry } from "../stream-entry.ts";
import type { StreamListener } from "../stream-listener.ts";
import type { RetentionView } from "../stream-view.ts";
import { type GradualChanges, maxRemovalsPerStep, rangeMessages } from "./gradual-changes.ts";
import { type LimitRemovals, type StreamLimit, streamLimit } from "./limit-removals.ts";
import { loadOldest, type OldestLoadDeps } from "./range-loads.ts";

/**
 * The most subjects that one step compares with the per-subject limit. That takes about a
 * millisecond.
 */
const maxScannedSubjects = 1000;
/**
 * If at least one of this many messages exceeds the per-subject limit, all are visited in order.
 */
const denseShare = 16;

const visited: MessageView = new MessageView();

export interface LimitPlannerDeps extends OldestLoadDeps {
  readonly stored: RetentionView;
  readonly committer: Committer;
  readonly changes: GradualChanges;
  readonly config: StreamConfig;
  readonly limitRemovals: LimitRemovals;
  /** False once nothing can be removed any more. */
  readonly isAlive: () => boolean;
  readonly listeners: () => readonly StreamListener[];
  /**
   * A read failed, so the stream may still exceed its limits: `enforce` should be called again
   * later.
   */
  readonly onUnreadable: () => void;
}

export class LimitPlanner {
  readonly #deps: LimitPlannerDeps;
  readonly #store: MessageStore;
  readonly #committer: Committer;
  readonly #key: TextBytes = new TextBytes();
  #config: StreamConfig;
  /** Whether a publish can push out other messages. */
  #hasLimits = false;
  #keepsOnlyLast = false;
  /** Subjects that may have too many messages, because the limit was lowered or a read failed. */
  #subjectsOver: string[] = [];
  /** True while a gradual change removes a backlog that is too large for one step. */
  #isBehind = false;
  /** The subjects after this one have not been compared with the limit yet. Null if all have. */
  #scanAfter: string | null = null;
  /**
   * A read failed in the current round of evictions. The view may then overstate the stream's size,
   * so the round evicts no more.
   */
  #isUnreadable = false;
  /** `#subjectsOver` is incomplete, because a read failed while it was being filled. */
  #mustFindSubjects = false;
  /** The sequences that `#evictInOrder` has yet to visit. */
  #orderedFrom = 0;
  #orderedBelow = 0;

  constructor(deps: LimitPlannerDeps) {
    this.#deps = deps;
    this.#store = deps.store;
    this.#committer = deps.committer;
    this.#config = deps.config;
    this.configure(deps.config);
  }

  configure(config: StreamConfig): void {
    this.#config = config;
    const evictsOldest =
      config.discard === "old" && (config.maxMessages > 0 || config.maxBytes > 0);
    this.#hasLimits = evictsOldest || config.maxMessagesPerSubject > 0;
    this.#keepsOnlyLast = !evictsOldest && config.maxMessagesPerSubject === 1;
  }

  /** Proposes an entry together with the evictions that its messages cause. */
  propose(entry: StreamEntry, onCommitted?: OnCommitted): Removed {
    const isPublish = this.#hasLimits && (entry.kind === "append" || entry.kind === "batch");
    if (
      isPublish &&
      entry.kind === "append" &&
      onCommitted === undefined &&
      this.#mayReplace(entry)
    ) {
      entry.replaces = true;
      return this.#committer.propose(entry);
    }
    const removed = this.#committer.propose(entry, onCommitted);
    if (isPublish) {
      this.#enforceAfter(entry);
    }
    return removed;
  }

  /**
   * Whether the limits have no other effect than that each message replaces the one on its subject,
   * which needs no lookup here.
   */
  #mayReplace(draft: MessageDraft): boolean {
    const isWithinLimits =
      !(this.#isBehind || this.#mustFindSubjects) &&
      this.#subjectsOver.length === 0 &&
      this.#scanAfter === null;
    return (
      this.#keepsOnlyLast &&
      isWithinLimits &&
      this.#committer.takesReplacing &&
      draft.isPlain &&
      // A client may publish to a subject with a literal "*", which the retry of a failed removal
      // would take for a pattern. `HandoffRows.plainRows` keeps such subjects out of longer runs.
      !hasWildcardBytes(draft.subjectBytes)
    );
  }

  #enforceAfter(entry: MessageDraft | BatchEntry): void {
    this.#isUnreadable = false;
    // While a backlog is being removed in steps, a publish evicts at most one message more than it
    // adds.
    const extra = this.#isBehind ? 1 : Number.POSITIVE_INFINITY;
    if (entry.kind === "append") {
      this.#enforceSubjectsOf(entry, extra);
    } else {
      for (const draft of entry.drafts) {
        this.#enforceSubjectsOf(draft, extra);
      }
    }
    const added = entry.kind === "append" ? entry.total : entry.drafts.length;
    this.#evictOldest(null, added + extra, added);
    this.#endRound();
  }

  /** Checks every limit. Called when the stream starts or this server becomes its leader. */
  enforceAll(): void {
    this.#findSubjectsOver();
    this.enforce();
  }

  /** Applies a new configuration and enforces its limits, which may be lower than before. */
  reconfigure(config: StreamConfig): void {
    const former = this.#config.maxMessagesPerSubject;
    const max = config.maxMessagesPerSubject;
    this.configure(config);
    if (max <= 0 || former <= 0 || max < former) {
      this.#findSubjectsOver();
    }
    this.enforce();
  }

  /** Does one step now, and the rest in later turns. */
  enforce(): void {
    if (this.#isBehind || !this.#step()) {
      return;
    }
    this.#isBehind = true;
    let hasWaited = false;
    this.#deps.changes.add((resume) => {
      const isAlive = this.#deps.isAlive();
      hasWaited = isAlive && !hasWaited && this.#loadExcess(resume);
      if (hasWaited) {
        return "waiting";
      }
      this.#isBehind = isAlive && this.#step();
      return this.#isBehind;
    });
  }

  /** Returns true if the next step must wait for `onLoaded`. */
  #loadExcess(onLoaded: () => void): boolean {
    const config = this.#config;
    const limit = this.#exceededLimit;
    if (limit === null) {
      return false;
    }
    const { firstSequence, messages, bytes } = this.#view;
    const excess =
      limit === streamLimit.maxMessages
        ? messages - config.maxMessages
        : Math.ceil(messages * (1 - config.maxBytes / bytes));
    const maxCount = rangeMessages(this.#store.state, config, this.#deps.listeners().length, true);
    return loadOldest(this.#deps, firstSequence, Math.min(excess, maxCount), onLoaded) !== null;
  }

  get #view(): RetentionView {
    return this.#committer.inFlight ?? this.#deps.stored;
  }

  /** Evicts one step's worth of messages. Returns whether another step is needed. */
  #step(): boolean {
    if (this.#mustFindSubjects) {
      this.#findSubjectsOver();
    }
    this.#isUnreadable = false;
    // After a failed read, evicting the next message reports it.
    if (attemptRead(() => this.#evictRange()) === true) {
      return true;
    }
    this.#scanSubjects();
    const maxCost = this.#store.search.cost + maxStepCost;
    let left = maxRemovalsPerStep - this.#evictOldest(null, maxRemovalsPerStep, maxRemovalsPerStep);
    left = this.#evictInOrder(left, maxCost);
    while (left > 0 && !this.#isUnreadable) {
      const subject = this.#subjectsOver.at(-1);
      if (subject === undefined) {
        break;
      }
      const evicted = this.#evictOldest(this.#key.set(subject), 1);
      // Finding the subject's next message may take a scan.
      left = this.#store.search.cost < maxCost ? left - 1 : 0;
      if (evicted === 0 && !this.#isUnreadable) {
        this.#subjectsOver.pop();
      }
    }
    this.#endRound();
    return left === 0 || (this.#scanAfter !== null && !this.#isUnreadable);
  }

  /**
   * Removes a range of the messages beyond `max_msgs` or `max_bytes`, unless something must follow
   * each of them. Other replicas may have messages that this one has lost. Returns whether it has
   * proposed one. Throws UnreadableError.
   */
  #evictRange(): boolean {
    const [store, config] = [this.#store, this.#config];
    const isPlain = !config.allowSchedules && store.lost === null;
    const limit = isPlain ? this.#exceededLimit : null;
    if (limit === null) {
      return false;
    }
    const listeners = this.#deps.listeners();
    const { firstSequence } = this.#view;
    const end = this.#endOfExcess(limit, listeners.length);
    const count = store.index.countBetween(firstSequence, end - 1);
    // A consumer derives its missed messages from its count before and after the range.
    if (count <= maxRemovalsPerStep || listeners.some(({ backlog }) => backlog?.isCounting)) {
      return false;
    }
    const below = endOfCached(store, firstSequence, end);
    this.#deps.limitRemovals.willEvict(firstSequence, limit, below - 1);
    const removed = this.#committer.propose({
      kind: "purge",
      filter: "",
      below,
      isFew: listeners.length === 0,
      isEviction: true,
    });
    this.#deps.changes.countRange(count);
    return removed !== "unavailable" && store.failure === null;
  }

  /**
   * Returns the end of one step's worth of the oldest stored messages, which all exceed the limit.
   * Removals in flight make it earlier than necessary.
   */
  #endOfExcess(limit: StreamLimit, listenerCount: number): number {
    const [store, config] = [this.#store, this.#config];
    const { messages, bytes } = this.#view;
    const { firstSequence, lastSequence } = store.state;
    const maxCount = rangeMessages(store.state, config, listenerCount, true);
    if (limit === streamLimit.maxMessages) {
      const count = Math.min(maxCount, messages - config.maxMessages);
      return endOfRange(store, firstSequence, count, lastSequence);
    }
    const end = endOfRange(store, firstSequence, maxCount, lastSequence);
    const excess = bytes - config.maxBytes;
    return store.endOfBytes?.(excess, endOfCached(store, firstSequence, end)) ?? firstSequence;
  }

  /**
   * Visits the subjects in the order of their messages, because a subject's next message is then
   * found without a scan. Returns the evictions that are left of this step.
   */
  #evictInOrder(maxEvictions: number, maxCost: number): number {
    const store = this.#store;
    let left = maxEvictions;
    while (left > 0 && this.#orderedFrom < this.#orderedBelow && !this.#isUnreadable) {
      const isFound = attemptRead(() =>
        store.describeNext(SubjectFilter.all, this.#orderedFrom, visited),
      );
      const { messages, subjects } = store.state;
      const max = this.#config.maxMessagesPerSubject;
      if (isFound !== true || max <= 0 || messages <= subjects * max) {
        // `#scanSubjects` finds the remaining subjects.
        this.#orderedBelow = 0;
        break;
      }
      this.#orderedFrom = visited.sequence + 1;
      left -= this.#evictOldest(
        this.#key.copy(visited.bytes, visited.subjectStart, visited.subjectLength),
        1,
      );
      left = store.search.cost < maxCost ? left : 0;
    }
    return left;
  }

  #endRound(): void {
    this.#committer.endEvictions();
    if (this.#isUnreadable || this.#mustFindSubjects) {
      this.#deps.onUnreadable();
    }
  }

  #enforceSubjectsOf(draft: MessageDraft, extra: number): void {
    if (this.#config.maxMessagesPerSubject <= 0) {
      return;
    }
    for (const group = draft.groups(); group.next();) {
      const { subject, count } = group;
      this.#evictOldest(subject, count + extra);
      if (this.#isUnreadable && this.#subjectsOver.at(-1) !== subject.text) {
        this.#subjectsOver.push(subject.text);
      }
    }
  }

  /**
   * Evicts the oldest messages while the subject has too many or, without a subject, the stream is
   * too large. Returns how many.
   */
  #evictOldest(subject: TextBytes | null, maxEvictions: number, expected = 0): number {
    let evicted = 0;
    try {
      for (; evicted < maxEvictions && !this.#isUnreadable; evicted++) {
        const sequence = this.#nextToEvict(subject);
        if (evicted === 0 && sequence > 0 && expected > 0) {
          this.#store.prepareRemoval?.(sequence + expected);
        }
        if (sequence === 0 || !this.#committer.evict(sequence, subject)) {
          break;
        }
      }
    } catch (failure) {
      unavailableOrRethrow(failure);
      this.#isUnreadable = true;
    }
    return evicted;
  }

  /** Returns 0 if the limit is kept. */
  #nextToEvict(subject: TextBytes | null): number {
    if (subject !== null) {
      return this.#view.firstAbove(subject, this.#config.maxMessagesPerSubject);
    }
    const limit = this.#exceededLimit;
    if (limit === null) {
      return 0;
    }
    const { firstSequence } = this.#view;
    this.#deps.limitRemovals.willEvict(firstSequence, limit);
    return firstSequence;
  }

  get #exceededLimit(): StreamLimit | null {
    const { discard, maxMessages, maxBytes } = this.#config;
    if (discard !== "old" || (maxMessages <= 0 && maxBytes <= 0)) {
      return null;
    }
    const { messages, bytes } = this.#view;
    const hasTooMany = maxMessages > 0 && messages > maxMessages;
    if (messages === 0 || maxBytes <= 0 || bytes <= maxBytes) {
      return hasTooMany ? streamLimit.maxMessages : null;
    }
    // A run of publishes can exceed both limits. The tighter one is the one to raise.
    const isCountTighter = hasTooMany && messages / maxMessages >= bytes / maxBytes;
    return isCountTighter ? streamLimit.maxMessages : streamLimit.maxBytes;
  }

  #findSubjectsOver(): void {
    const max = this.#config.maxMessagesPerSubject;
    this.#subjectsOver = [];
    this.#mustFindSubjects = false;
    // Every subject has at least one message, which bounds the number that any one of them can
    // have.
    const { messages, subjects } = this.#store.state;
    this.#scanAfter = max > 0 && messages - subjects >= max ? "" : null;
    const minExcess = max > 0 ? messages - subjects * max : 0;
    const isDense = minExcess > maxRemovalsPerStep && minExcess * denseShare >= messages;
    this.#orderedFrom = 0;
    this.#orderedBelow = isDense ? this.#store.state.lastSequence + 1 : 0;
    if (max > 0) {
      const proposed = attemptRead(() => this.#view.proposedSubjects);
      this.#mustFindSubjects = proposed === "unavailable";
      this.#subjectsOver = proposed === "unavailable" ? [] : [...proposed];
    }
  }

  /**
   * Continues the search for stored subjects that exceed the limit, unless enough of them are
   * already waiting.
   */
  #scanSubjects(): void {
    const after = this.#scanAfter;
    if (after === null || this.#subjectsOver.length >= maxScannedSubjects) {
      return;
    }
    let left = maxScannedSubjects;
    const visit = (subject: string, { messages }: SubjectTotals): boolean => {
      if (messages > this.#config.maxMessagesPerSubject) {
        this.#subjectsOver.push(subject);
      }
      this.#scanAfter = subject;
      return --left > 0;
    };
    this.#store.eachSubject(SubjectFilter.all, visit, new WalkPosition(after));
    this.#scanAfter = left > 0 ? null : this.#scanAfter;
  }
}
