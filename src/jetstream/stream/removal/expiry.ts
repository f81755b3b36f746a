// Removes messages that have expired under the stream's max_age or their own Nats-TTL (ADR-43),
// using one timer per stream. If the stream has subject delete markers enabled, the last message of
// a subject is replaced by a marker.

import type { JobQueue } from "../../../base/scheduler.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import { bigNanosPerMicro, microsPerMilli } from "../../../base/time-units.ts";
import { Timer } from "../../../base/timer.ts";
import { goDuration } from "../../../formats/go-time.ts";
import type { Timers } from "../../../ports/timers.ts";
import { headerBlock } from "../../../protocol/headers.ts";
import { keepsExpired } from "../../../protocol/migration-copy.ts";
import { endOfRange } from "../../store/index/search-costs.ts";
import { endOfCached } from "../../store/message-reads.ts";
import { MessageView } from "../../store/message-view.ts";
import { isLocal } from "../../store/store-tier.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import { attemptRead } from "../../store/unreadable.ts";
import type { Committer, OnCommitted } from "../committer.ts";
import { describedTraitsOf, headerTrait } from "../header-traits.ts";
import { MessageDraft } from "../publish/message-draft.ts";
import type { StoredView } from "../stored-view.ts";
import type { Removed, StreamEntry } from "../stream-entry.ts";
import type { RetentionView } from "../stream-view.ts";
import type { LimitRemovals } from "./limit-removals.ts";
import { type MessageAges, maxSkewMicros } from "./message-ages.ts";
import type { ProtectedMessages } from "./protected-messages.ts";
import { loadOldest, type OldestLoadDeps } from "./range-loads.ts";
import { TtlDeadlines } from "./ttl-deadlines.ts";

/** The minimum timer delay. Messages that expire within it are removed together. */
const minWaitMillis = 25;
/** The most messages that are checked and removed individually in one step. */
const maxCheckedRemovals = 500;
/**
 * While expiry is behind, a step is extended by the messages stored since the last one, but by no
 * more than this.
 */
const maxExtraRemovals = 8192;
/**
 * The most messages removed in one step without being read. The limit rises with the number stored
 * since the last step, so that publishers cannot outpace expiry.
 */
const maxUncheckedRemovals = 5000;
/** The interval at which consumers that protect expired messages are checked again. */
const recheckMicros = 1_000_000;
/** A message whose timestamp is in the future begins to age within this time. */
const futureReviewMicros = 500_000;

export interface ExpiryDeps extends OldestLoadDeps {
  readonly protectedMessages: ProtectedMessages;
  readonly limitRemovals: LimitRemovals;
  readonly view: StoredView;
  readonly ages: MessageAges;
  readonly timers: Timers;
  readonly longWork: Pick<JobQueue, "add">;
  readonly commit: (entry: StreamEntry, onCommitted?: OnCommitted) => Removed;
  readonly committer: Committer;
  /** Admits and stores a subject delete marker. Returns null unless it is rejected. */
  readonly storeMarker: (draft: MessageDraft) => unknown;
}

export class Expiry {
  readonly #deps: ExpiryDeps;
  readonly #message: MessageView = new MessageView();
  /** Retries expiry after a disk read has failed. */
  readonly #retry = new Timer();
  readonly #ttls: TtlDeadlines;
  /** True from a start until the first expiry has been compared with the clock. */
  #isStarting = false;
  #timer: Disposable | null = null;
  #dueMicros = Number.POSITIVE_INFINITY;
  #isRunning = false;
  /**
   * True right after messages were removed. If more are due, expiry continues without the minimum
   * timer delay.
   */
  #isAdvancing = false;
  /** All messages below this sequence have `Nats-TTL: never`. */
  #agesFrom = 1;
  #maxAgeMicros = 0;
  /** The messages below this sequence may be left for the next step of `max_age`. 0 if none are. */
  #agedBelow = 0;
  /** The stream's last sequence at the previous step. */
  #lastSeen = 0;
  /** The markers that have been stored since the previous step began. */
  #markers = 0;
  #spareMarker: Marker | null = null;
  readonly #subject: TextBytes = new TextBytes();
  /** When the protected messages were last checked. */
  #checkedMicros = 0;
  /** A removal of the current run could not read its message. */
  #isUnreadable = false;
  /** Whether the current run has proposed the removal of a single message. */
  #hasRemoved = false;
  readonly #onRemoved: OnCommitted = (removed) => {
    this.#isUnreadable ||= removed === "unavailable";
  };
  /**
   * When the configuration last changed, and the callers that wait for the messages that had
   * expired by then.
   */
  #configuredMicros = 0;
  readonly #waiting: (() => void)[] = [];
  #isBehind = false;
  /** The ticket of the last configuration that was proposed, or 0. */
  #configTicket = 0;

  constructor(deps: ExpiryDeps) {
    this.#deps = deps;
    this.#ttls = new TtlDeadlines(deps.store, deps.ages);
    deps.protectedMessages.onReleased = (sequence): void => {
      if (this.#isRunning) {
        // After a failed read, the run that is scheduled here tries again.
        attemptRead(() => this.#expireProtected([sequence]));
        this.#arm(this.#now());
      }
    };
  }

  start(): void {
    this.#isRunning = true;
    this.#isStarting = true;
    this.configured();
  }

  stop(): void {
    this.#isRunning = false;
    this.#configTicket = 0;
    this.#deps.ages.recordAges();
    this.#ttls.reset();
    this.#disarm();
    this.#caughtUp();
  }

  /**
   * Call this after a configuration is proposed. It may extend the messages' lives, so expiry waits
   * for `configured`.
   */
  awaitConfiguration(): void {
    const { inFlight, proposed } = this.#deps.committer;
    this.#configTicket = inFlight === null ? 0 : proposed;
  }

  configured(): void {
    this.#maxAgeMicros = Number(this.#deps.view.config.maxAgeNanos / bigNanosPerMicro);
    this.#agesFrom = 1;
    this.#configuredMicros = this.#now();
    this.#isBehind = this.#isRunning;
    this.#lastSeen = this.#deps.store.state.lastSequence;
    this.#disarm();
    if (this.#isRunning) {
      this.#run();
    }
  }

  /**
   * Calls back when the messages that had expired at the last configuration change are removed, or
   * cannot be removed now.
   */
  whenCaughtUp(onDone: () => void): void {
    if (this.#isBehind) {
      this.#waiting.push(onDone);
    } else {
      onDone();
    }
  }

  /** The timer's due time means nothing after a step of the wall clock. */
  clockStepped(): void {
    if (this.#dueMicros < Number.POSITIVE_INFINITY) {
      this.#disarm();
      this.#arm(0);
    }
  }

  get #appliesTtls(): boolean {
    const { allowMessageTtl, metadata } = this.#deps.view.config;
    return allowMessageTtl && !keepsExpired(metadata);
  }

  #now(): number {
    return this.#deps.ages.clock.nowMicros();
  }

  #caughtUp(): void {
    this.#isBehind = false;
    for (const onDone of this.#waiting.splice(0)) {
      onDone();
    }
  }

  /**
   * Sets the timer for messages that were just stored. The first of a run is the first to expire.
   */
  stored({ timeMicros, expiresMicros, hasId, isFromOrigin }: MessageDraft): void {
    const mayExpire = this.#maxAgeMicros > 0 || hasId || expiresMicros > 0;
    // A mirror keeps the timestamps of its origin, whose clock may be ahead too.
    const mayBeAhead = isFromOrigin || this.#deps.ages.clock.stampsAhead;
    if (mayBeAhead && mayExpire && timeMicros > this.#now() + maxSkewMicros) {
      this.#arm(this.#now() + futureReviewMicros);
    }
    if (this.#maxAgeMicros > 0) {
      this.#arm(timeMicros + this.#maxAgeMicros);
    }
    if (hasId) {
      this.#arm(this.#deps.view.dropTimeOf(timeMicros));
    }
    if (expiresMicros > 0) {
      this.#arm(expiresMicros);
    }
  }

  #arm(dueMicros: number): void {
    if (!this.#isRunning || this.#retry.isRunning || dueMicros >= this.#dueMicros) {
      return;
    }
    const { steppedMicros } = this.#deps.ages;
    const now = this.#now();
    // A due time from before a step of the clock is meaningless.
    const wait =
      steppedMicros === this.#deps.ages.steppedMicros ? (dueMicros - now) / microsPerMilli : 0;
    this.#disarm();
    this.#dueMicros = dueMicros;
    if (wait <= 0 && this.#isAdvancing) {
      this.#timer = this.#loadAged() ?? this.#continueSoon();
      return;
    }
    this.#timer = this.#deps.timers.after(Math.max(minWaitMillis, Math.ceil(wait)), () =>
      this.#run(),
    );
  }

  /** Returns null if the next step need not wait for the disk. */
  #loadAged(): Disposable | null {
    const { firstSequence } = this.#deps.store.state;
    const count = Math.min(maxUncheckedRemovals, this.#agedBelow - firstSequence);
    return loadOldest(this.#deps, firstSequence, count, () => {
      this.#timer = this.#continueSoon();
    });
  }

  /** Continues expiry in the next turn that has time for background work. */
  #continueSoon(): Disposable {
    return this.#deps.longWork.add("expiry", () => this.#run(true));
  }

  #disarm(): void {
    this.#retry.stop();
    this.#timer?.[Symbol.dispose]();
    this.#timer = null;
    this.#dueMicros = Number.POSITIVE_INFINITY;
  }

  #run(isContinued = false): void {
    this.#disarm();
    const { store, view, committer } = this.#deps;
    if (store.failure !== null) {
      this.#caughtUp();
      return;
    }
    if (committer.settled < this.#configTicket) {
      return;
    }
    if (this.#appliesTtls && !this.#ttls.trim()) {
      this.#dueMicros = 0;
      this.#timer = this.#continueSoon();
      return;
    }
    // A probation must not end while the time is still that from before a correction.
    this.#deps.ages.clock.refresh();
    const { proposed } = committer;
    this.#isUnreadable = false;
    this.#hasRemoved = false;
    this.#agedBelow = 0;
    const result = attemptRead(() => this.#expireDue(this.#now(), isContinued));
    view.forgetExpired();
    if (result === "unavailable") {
      this.#retryLater();
    } else if (committer.proposed === proposed) {
      this.#armNext(this.#ttls.isBehind);
    } else {
      // The store has the expired messages until their removal is applied.
      committer.whenApplied(() => this.#armNext(true));
    }
  }

  /** Throws UnreadableError. */
  #expireDue(now: number, isContinued: boolean): void {
    const { protectedMessages } = this.#deps;
    // A replicated stream takes one step per commit, which may store thousands of messages.
    const stored = this.#takeNewWork();
    const maxChecked = maxCheckedRemovals + (isContinued ? Math.min(stored, maxExtraRemovals) : 0);
    this.#reviewAges(now);
    this.#deps.limitRemovals.forgetExpired();
    if (protectedMessages.size > 0 && now - this.#checkedMicros >= recheckMicros) {
      this.#checkedMicros = now;
      this.#expireProtected(protectedMessages.sequences);
    }
    if (this.#maxAgeMicros > 0) {
      this.#expireAges(now, maxChecked, 2 * stored);
    }
    if (this.#appliesTtls) {
      this.#expireTtls(this.#ttls.expired(now, maxChecked + protectedMessages.size));
    }
  }

  #expireTtls(sequences: readonly number[]): void {
    const { protectedMessages } = this.#deps;
    const below = this.#needsChecks ? 0 : this.#removeLeading(sequences);
    for (const sequence of sequences) {
      if (protectedMessages.isFull || this.#isUnreadable) {
        break;
      }
      if (sequence >= below && !protectedMessages.has(sequence)) {
        this.#expire(sequence);
      }
    }
  }

  /**
   * Messages with equal TTLs expire from the start of the stream, and can be removed as one range.
   * Returns the end of that range, or 0 if there is none.
   */
  #removeLeading(sequences: readonly number[]): number {
    const { store, commit } = this.#deps;
    let count = 0;
    for (let next = store.state.firstSequence; sequences[count] === next; count++) {
      next = store.nextPresent(next + 1);
    }
    // A range would also remove the lost messages in it, which other replicas may still have.
    if (count < 2 || store.lost !== null || this.#isUnreadable) {
      return 0;
    }
    const below = (sequences[count - 1] ?? 0) + 1;
    if (!this.#proposedView.isPresent(below - 1)) {
      return 0;
    }
    commit({ kind: "purge", filter: "", below, isFew: true, isEviction: true }, this.#onRemoved);
    return below;
  }

  /** Whether an expired message may have to stay for a consumer, or leave a marker. */
  get #needsChecks(): boolean {
    const { view, protectedMessages } = this.#deps;
    return (
      protectedMessages.hasGuards ||
      protectedMessages.size > 0 ||
      view.config.subjectDeleteMarkerTtlNanos > 0n
    );
  }

  /**
   * Returns the number of expiries that the messages stored since the last call will cause. A
   * marker counts with the message that it replaces, or each step would lengthen the next one.
   */
  #takeNewWork(): number {
    const { store, view } = this.#deps;
    const { lastSequence } = store.state;
    const published = store.index.countBetween(this.#lastSeen + 1, lastSequence) - this.#markers;
    this.#lastSeen = lastSequence;
    this.#markers = 0;
    return Math.max(0, published) * (view.config.subjectDeleteMarkerTtlNanos > 0n ? 2 : 1);
  }

  /** Throws UnreadableError. */
  #reviewAges(now: number): void {
    const { store, ages } = this.#deps;
    if (ages.review()) {
      this.#ttls.reset();
    }
    if (this.#isStarting) {
      const ttl = this.#appliesTtls ? store.index.nextExpiryMicros : 0;
      ages.checkOverdue(Math.min(this.#nextAge(), ttl > 0 ? ttl : Number.POSITIVE_INFINITY));
      this.#isStarting = false;
    }
    if (this.#appliesTtls) {
      this.#ttls.update(now);
    }
  }

  #armNext(isAdvancing: boolean): void {
    const due = this.#isUnreadable ? "unavailable" : attemptRead(() => this.#nextDue());
    if (due !== "unavailable") {
      this.#retry.succeeded();
      this.#isAdvancing = isAdvancing;
      this.#arm(due);
      this.#isAdvancing = false;
      if (!isAdvancing || due > this.#configuredMicros) {
        this.#caughtUp();
      }
    } else {
      this.#retryLater();
    }
  }

  #retryLater(): void {
    if (this.#isRunning) {
      this.#retry.retry(this.#deps.timers, () => this.#run());
    }
    this.#caughtUp();
  }

  /** The stream including its entries in flight. */
  get #proposedView(): RetentionView {
    return this.#deps.committer.inFlight ?? this.#deps.view;
  }

  #nextDue(): number {
    const { view, protectedMessages, ages } = this.#deps;
    let due = Math.min(ages.probationEndMicros, this.#nextAge());
    if (this.#appliesTtls) {
      due = Math.min(due, this.#nextExpiry());
    }
    if (protectedMessages.size > 0) {
      const again = this.#checkedMicros + recheckMicros;
      due = protectedMessages.isFull ? again : Math.min(due, again);
    }
    if (view.duplicates.size > 0) {
      const { oldestSequence, oldestMicros } = view.duplicates;
      due = Math.min(due, view.dropTimeOf(ages.agesFrom(oldestSequence, oldestMicros)));
    }
    return due;
  }

  /** Returns the time at which the next message reaches max_age, or Infinity. */
  #nextAge(): number {
    if (this.#maxAgeMicros === 0 || !this.#nextAged()) {
      return Number.POSITIVE_INFINITY;
    }
    const { ages } = this.#deps;
    const { sequence, timeMicros } = this.#message;
    ages.boundBySuccessor(sequence, timeMicros);
    return ages.agesFrom(sequence, timeMicros) + this.#maxAgeMicros;
  }

  /**
   * Returns the time at which the next per-message TTL expires, or Infinity if all messages that
   * are already due are protected.
   */
  #nextExpiry(): number {
    const { protectedMessages } = this.#deps;
    const now = this.#now();
    if (this.#ttls.isBehind || !this.#ttls.trim()) {
      return now;
    }
    const next = this.#ttls.nextMicros;
    const isProtected = (sequence: number): boolean => protectedMessages.has(sequence);
    return protectedMessages.size > 0 &&
      next <= now &&
      this.#ttls.expired(now, protectedMessages.size + 1).every(isProtected)
      ? Number.POSITIVE_INFINITY
      : next;
  }

  #expireAges(now: number, maxChecked: number, minUnchecked: number): void {
    const { ages, protectedMessages } = this.#deps;
    // A message whose age equals the limit is expired.
    const before = now - this.#maxAgeMicros + 1;
    if (!this.#mayStay && !this.#needsChecks) {
      this.#clearAged(before, minUnchecked);
      return;
    }
    // A removed message stays in the store until its removal is committed, so the scan keeps its
    // own position.
    let from = 0;
    for (
      let done = 0;
      done < maxChecked && !protectedMessages.isFull && this.#nextAged(from);
      done++
    ) {
      const { sequence, timeMicros } = this.#message;
      if (ages.agesFrom(sequence, timeMicros) >= before || this.#isUnreadable) {
        return;
      }
      from = sequence + 1;
      this.#expire(sequence, true);
    }
  }

  #clearAged(before: number, min: number): void {
    const { store, ages } = this.#deps;
    const { firstSequence, lastSequence } = store.state;
    if (lastSequence === 0) {
      return;
    }
    const count = Math.max(min, maxUncheckedRemovals);
    const end = endOfRange(store, firstSequence, count, lastSequence + 1);
    // A search of the whole stream would read from disk in every step. In the tier, it needs fewer
    // downloads than a search of each range.
    const below = ages.firstSince(before, isLocal(store, firstSequence) ? end : lastSequence + 1);
    if (below > lastSequence) {
      this.#expireBelow(below);
    } else if (below > firstSequence) {
      this.#agedBelow = below < end ? below : lastSequence;
      this.#expireBelow(endOfCached(store, firstSequence + min, Math.min(below, end)));
    }
  }

  #expireBelow(below: number): void {
    this.#deps.limitRemovals.willExpireBelow(below);
    this.#deps.commit({ kind: "purge", filter: "", below, isFew: false }, this.#onRemoved);
  }

  /**
   * Reads the oldest message at or after `from` that is subject to max_age into #message. Returns
   * false if there is none.
   */
  #nextAged(from = 0): boolean {
    const message = this.#message;
    let isFirst = from <= this.#agesFrom;
    let next = Math.max(from, this.#agesFrom);
    while (this.#deps.store.describeNext(SubjectFilter.all, next, message)) {
      const isProtected = this.#deps.protectedMessages.has(message.sequence);
      if (!isProtected && !this.#neverExpires(message)) {
        return true;
      }
      next = message.sequence + 1;
      isFirst &&= !isProtected;
      this.#agesFrom = isFirst ? next : this.#agesFrom;
    }
    return false;
  }

  /** Whether the stream can have messages with `Nats-TTL: never`. */
  get #mayStay(): boolean {
    const { allowMessageTtl, mirror, sources } = this.#deps.view.config;
    return allowMessageTtl || mirror !== null || sources.length > 0;
  }

  #neverExpires(message: MessageView): boolean {
    return (
      this.#mayStay &&
      (describedTraitsOf(this.#deps.store, message) & headerTrait.neverExpires) !== 0
    );
  }

  /**
   * A message that an entry in flight removes gets no dead letter, and does not count as expired.
   */
  #expire(sequence: number, isAged = false): void {
    const { view, commit, committer, limitRemovals } = this.#deps;
    if (committer.inFlight?.isPresent(sequence) === false) {
      return;
    }
    if (isAged) {
      limitRemovals.willExpire(sequence);
    }
    if (this.#isProtected(sequence)) {
      return;
    }
    if (view.config.subjectDeleteMarkerTtlNanos > 0n && this.#leavesMarker(sequence)) {
      this.#storeMarker();
    }
    if (this.#proposedView.isPresent(sequence)) {
      // A removal with a callback needs its own Raft entry. One is enough, because a message that
      // stays is the first of the next run.
      const onRemoved = this.#hasRemoved ? undefined : this.#onRemoved;
      this.#hasRemoved = true;
      this.#onRemoved(
        commit({ kind: "remove", sequence, erases: false, isAcknowledged: false }, onRemoved),
      );
    }
  }

  #expireProtected(sequences: readonly number[]): void {
    const { store, protectedMessages } = this.#deps;
    for (const sequence of sequences) {
      if (store.isPresent(sequence)) {
        this.#expire(sequence);
      } else {
        protectedMessages.forget(sequence);
      }
    }
  }

  #isProtected(sequence: number): boolean {
    const { store, protectedMessages } = this.#deps;
    if (!protectedMessages.hasGuards) {
      protectedMessages.forget(sequence);
      return false;
    }
    return store.describe(sequence, this.#message)
      ? protectedMessages.protects(sequence, this.#message.subject)
      : store.isPresent(sequence);
  }

  /**
   * Only the last message of a subject leaves a marker, and only if it is not a marker itself. The
   * subject is then in #subject.
   */
  #leavesMarker(sequence: number): boolean {
    const { store } = this.#deps;
    const message = this.#message;
    if (!store.describe(sequence, message)) {
      return false;
    }
    const subject = this.#subject.copy(message.bytes, message.subjectStart, message.subjectLength);
    const { inFlight } = this.#deps.committer;
    const isOnlyStored = store.index.messagesOf(subject) === 1;
    // The removal of the subject's earlier messages may be in flight.
    return (
      (isOnlyStored || inFlight !== null) &&
      (describedTraitsOf(store, message) & headerTrait.isMarker) === 0 &&
      this.#proposedView.lastSequenceOf(subject.text) === sequence &&
      (isOnlyStored || inFlight?.messagesOf(subject.text) === 1)
    );
  }

  /** Stores a marker on #subject. It rolls up the subject, which removes the expired message. */
  #storeMarker(): void {
    const { view, storeMarker } = this.#deps;
    const { bytes, start, length } = this.#subject;
    const nanos = view.config.subjectDeleteMarkerTtlNanos;
    const marker = this.#spareMarker?.nanos === nanos ? this.#spareMarker : markerWithTtl(nanos);
    // Storing it may release a protected message, which then needs a draft of its own.
    this.#spareMarker = null;
    marker.draft.clear();
    marker.draft.subjectBytes.copy(bytes, start, length);
    marker.draft.setHeaders(marker.headers);
    this.#markers += storeMarker(marker.draft) === null ? 1 : 0;
    this.#spareMarker = marker;
  }
}

interface Marker {
  readonly nanos: bigint;
  readonly headers: Uint8Array;
  readonly draft: MessageDraft;
}

function markerWithTtl(nanos: bigint): Marker {
  const headers = headerBlock([
    ["Nats-Marker-Reason", "MaxAge"],
    ["Nats-TTL", goDuration(Number(nanos - (nanos % 1_000_000_000n)))],
    ["Nats-Rollup", "sub"],
  ]);
  return { nanos, headers, draft: new MessageDraft() };
}
