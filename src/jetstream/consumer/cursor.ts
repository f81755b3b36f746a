// Tracks a consumer's position in its stream: the next message to deliver for the first time, and
// how many remain. The count is computed once, in the background if that takes long, and then kept
// exact by adjusting it as messages are stored, removed and delivered.

import type { Gradual } from "../../base/gradual.ts";
import { countBelow } from "../../base/lists.ts";
import { SequenceSet } from "../../base/sequence-set.ts";
import { bigNanosPerMicro } from "../../base/time-units.ts";
import { unreadableNow } from "../api-error.ts";
import {
  DenseReader,
  findNearby,
  firstExisting,
  isAwaited,
  listedAtOnce,
  minDenseReads,
  type ReadResult,
  readListed,
  readMessage,
  readNext,
} from "../store/message-reads.ts";
import type { MessageView } from "../store/message-view.ts";
import { isLocal } from "../store/store-tier.ts";
import { attemptRead, UnreadableError } from "../store/unreadable.ts";
import type { Scan } from "../stream/scans.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { Backlog, StreamListener } from "../stream/stream-listener.ts";
import type { ConsumerConfig } from "./config/consumer-config.ts";

/**
 * The rest of the stream is read record by record if at least one in this many messages matches.
 */
const denseRatio = 4;
/** Reading record by record ends after this many consecutive messages that do not match. */
const maxDenseGap = 64;

/** Clamps a requested start sequence to a safe integer that no stream reaches. */
export function startSequenceOf(requested: bigint): number {
  return Math.min(Number(requested), Number.MAX_SAFE_INTEGER - 1);
}

/** Chooses the messages in place of the cursor, for a consumer with ordering per key. */
export interface CursorOrder {
  /** The number of undelivered messages that the cursor has passed. */
  readonly backlogged: number;
  /** "later" means that a message may be found soon. The consumer is then woken. */
  read(view: MessageView): ReadResult | "later";
  take(sequence: number): void;
}

export class Cursor implements Backlog {
  /** Null if messages are delivered in sequence. */
  order: CursorOrder | null = null;
  /** Called when a count or a search has ended in the background. */
  onScanned: (() => void) | null = null;
  readonly #stream: StreamAccess;
  readonly #listener: StreamListener;
  /** The lowest sequence that has not been delivered or backlogged yet. */
  #next = 1;
  /** The number of remaining messages is this plus the stream's `storedFor` count. */
  #basis = 0;
  /**
   * The position is beyond the end of the stream, so messages stored before it must not be counted.
   */
  #isAhead = false;
  /** `StoreIndex.unobservedChanges` at the start of the last count, or Infinity if not running. */
  #unobservedChanges = Number.POSITIVE_INFINITY;
  /** The last count failed because of a read error and must be repeated. */
  #isUncounted = false;
  /**
   * A scan has failed in the background. The next read reports that, so that it is repeated after a
   * delay.
   */
  #hasFailed = false;
  /** The count and the search for the next match, while they run in the background. */
  #counting: Scan | null = null;
  #seeking: Disposable | null = null;
  #awaitingCount: ((isStopped: boolean) => void)[] | null = null;
  /** For `last_per_subject`: the undelivered last sequences of the subjects, up to #resume. */
  #lasts: SequenceSet | null = null;
  #resume = 0;

  constructor(stream: StreamAccess, listener: StreamListener) {
    this.#stream = stream;
    this.#listener = listener;
  }

  get next(): number {
    return this.#next;
  }

  /**
   * Up to this sequence, only the last message of each subject is delivered. 0 if that does not
   * apply.
   */
  get resume(): number {
    return this.#resume;
  }

  /**
   * Nothing may be delivered meanwhile, because each delivery reports the number of remaining
   * messages.
   */
  get isCounting(): boolean {
    return this.#counting !== null;
  }

  /**
   * Calls back once `pending` is exact, or the count has failed or was stopped. That may be at
   * once.
   */
  whenCounted(onCounted: (isStopped: boolean) => void): void {
    this.#catchUp();
    this.#followDamage();
    if (this.isCounting) {
      this.#awaitingCount ??= [];
      this.#awaitingCount.push(onCounted);
    } else {
      onCounted(false);
    }
  }

  /**
   * Takes a step of the count, if one is under way. Returns false once `pending` is exact, or the
   * count has failed.
   */
  advanceCount(): boolean {
    this.#catchUp();
    this.#followDamage();
    const counting = this.#counting;
    return counting !== null && this.#stream.guarded(() => counting.advance())() === true;
  }

  /** Ends the scans in the background. */
  stop(): void {
    this.#cancelScans();
    this.#isUncounted = false;
    this.#isAhead = false;
    this.#unobservedChanges = Number.POSITIVE_INFINITY;
    this.#notifyCounted(true);
  }

  /**
   * Moves to the configured start position, and calls `onStart` with the first sequence that may be
   * delivered. It is called again if the count shows a later one. The listener must be registered
   * with the stream. Throws UnreadableError if the stream cannot be read now. With `asOfNanos`,
   * "new" and "last" refer to the stream as it was at that time.
   */
  begin(
    config: ConsumerConfig,
    view: MessageView,
    asOfNanos: bigint | null,
    onStart: (start: number) => void,
  ): void {
    const move = (): void => this.#moveToStart(config, view, asOfNanos);
    if (attemptRead(move) === "unavailable" || this.#isUncounted) {
      throw new UnreadableError(unreadableNow);
    }
    const lasts = this.#lasts;
    const skipToListed = (): boolean => {
      const first = lasts?.size === 0 ? this.#resume : (lasts?.nextPresent(0) ?? 0);
      const isLater = lasts === this.#lasts && !this.#isUncounted && first > this.#next;
      this.#next = isLater ? first : this.#next;
      return isLater;
    };
    if (this.isCounting) {
      this.whenCounted((isStopped) => {
        if (!isStopped && skipToListed()) {
          onStart(this.#next);
        }
      });
    } else {
      skipToListed();
    }
    onStart(this.#next);
  }

  #moveToStart(config: ConsumerConfig, view: MessageView, asOfNanos: bigint | null): void {
    const { lastSequence } = this.#stream.store.state;
    const firstSequence = firstExisting(this.#stream.store);
    const end =
      asOfNanos === null ? lastSequence : sequenceAtTime(this.#stream, asOfNanos, view) - 1;
    const visibleEnd = Math.min(end, this.#stream.visibleSequence);
    let start = this.#chosen(config, view, end, visibleEnd);
    if (config.optStartSequence === 0n && start > lastSequence) {
      start = lastSequence + 1;
    } else if (start < firstSequence) {
      start = firstSequence;
    }
    this.startAt(start, config, visibleEnd);
  }

  /** Like `moveTo`, but `last_per_subject` skips the outdated messages up to sequence `upTo`. */
  startAt(start: number, config: ConsumerConfig, upTo: number): void {
    const listsLasts =
      config.deliverPolicy === "last_per_subject" &&
      this.#stream.config.maxMessagesPerSubject !== 1;
    this.moveTo(start, listsLasts ? upTo : 0);
  }

  /** Moves to sequence `next`. The listener must be registered with the stream. */
  moveTo(next: number, resume: number): void {
    this.#next = next;
    this.#resume = resume;
    this.recount();
  }

  /** Recounts the remaining messages, for example after the filter has changed. */
  recount(): void {
    const stream = this.#stream;
    const awaitsFirst = this.#skipRemoved();
    this.#cancelScans();
    this.#hasFailed = false;
    this.#unobservedChanges = stream.store.index.unobservedChanges;
    this.#isUncounted = false;
    this.#isAhead = false;
    this.#resume = this.#resume >= this.#next ? this.#resume : 0;
    this.#lasts = this.#resume > 0 ? new SequenceSet() : null;
    this.#counting = stream.scans.run(
      this.#count(),
      (rest) => {
        const wasCounting = this.isCounting;
        this.#counting = null;
        this.#isUncounted = rest === "unavailable" || awaitsFirst;
        this.#hasFailed = wasCounting && this.#isUncounted;
        if (rest !== "unavailable") {
          this.#basis = rest + (this.#lasts?.size ?? 0) - stream.storedFor(this.#listener);
          this.#isAhead = this.#next > stream.store.state.lastSequence + 1;
        }
        this.#notifyCounted(false);
        if (wasCounting) {
          this.onScanned?.();
        }
      },
      true,
    );
  }

  reachesBelow(sequence: number): boolean {
    if (this.#next >= sequence) {
      return false;
    }
    // A count that is under way follows all removals by itself, but the list of last messages does
    // not.
    return (
      this.#lasts !== null ||
      (!this.isCounting && this.#basis + this.#stream.storedFor(this.#listener) > 0)
    );
  }

  removedMany(sequences: readonly number[]): void {
    const lasts = this.#lasts;
    const unlisted = countBelow(sequences, Math.max(this.#next, this.#resume + 1));
    this.#basis -= sequences.length - unlisted;
    if (lasts !== null) {
      const { firstSequence } = this.#stream.store.state;
      this.#basis -= lasts.removeBelow(firstSequence);
      for (let at = countBelow(sequences, firstSequence); at < unlisted; at++) {
        this.removed(sequences[at] ?? 0);
      }
    }
  }

  /**
   * Called at the end of a bulk removal. The count and the search continue, unless the store was
   * emptied or is damaged.
   */
  purged(): void {
    const isExact = this.#unobservedChanges === this.#stream.store.index.unobservedChanges;
    const awaitsFirst = this.#skipRemoved() && !this.isCounting;
    if (!isExact || awaitsFirst || this.#isUncounted || this.#isAhead) {
      this.recount();
    }
  }

  /**
   * Moves up to the first message. Returns true instead if a lost message before that one may still
   * be restored.
   */
  #skipRemoved(): boolean {
    const { store } = this.#stream;
    const awaitsFirst = isAwaited(store, this.#next, store.state.firstSequence);
    if (!awaitsFirst) {
      this.#next = Math.max(this.#next, store.state.firstSequence);
    }
    return awaitsFirst;
  }

  /** Fills #lasts, and counts the messages after those. */
  *#count(): Gradual<number> {
    const { store } = this.#stream;
    const { filter } = this.#listener;
    const lasts = this.#lasts;
    if (lasts !== null && this.#areAllLast) {
      const { firstSequence, lastSequence } = store.state;
      lasts.addRange(Math.max(this.#next, firstSequence), Math.min(this.#resume, lastSequence));
    } else if (lasts !== null) {
      yield* store.search.eachLast(filter, (last) => {
        if (last >= this.#next && last <= this.#resume) {
          lasts.add(last);
        }
      });
    }
    return yield* store.search.count(filter, lasts === null ? this.#next : this.#resume + 1);
  }

  /**
   * Whether every sequence of the stream has a message that matches and is alone on its subject.
   * That saves a walk over the subjects.
   */
  get #areAllLast(): boolean {
    const { state, index } = this.#stream.store;
    const count = state.lastSequence + 1 - state.firstSequence;
    return state.subjects === count && index.countAtOnce(this.#listener.filter, 0) === count;
  }

  #cancelScans(): void {
    this.#counting?.[Symbol.dispose]();
    this.#seeking?.[Symbol.dispose]();
    this.#counting = null;
    this.#seeking = null;
  }

  #notifyCounted(isStopped: boolean): void {
    const waiting = this.#awaitingCount;
    this.#awaitingCount = null;
    for (const onCounted of waiting ?? []) {
      onCounted(isStopped);
    }
  }

  /**
   * Recounts if the stream has reached a position that was ahead of it, or if the last count
   * failed.
   */
  #catchUp(): void {
    const isReached = this.#isAhead && this.#next <= this.#stream.store.state.lastSequence;
    if (isReached || (this.#isUncounted && !this.#hasFailed)) {
      this.recount();
    }
  }

  /**
   * Recounts if the store has lost messages, which it does not report to listeners. It waits for
   * the end of a search and for messages that may still be restored.
   */
  #followDamage(): void {
    const { store } = this.#stream;
    const isIdle = this.#counting === null && this.#seeking === null;
    if (isIdle && this.#unobservedChanges < store.index.unobservedChanges && !isAwaited(store, 0)) {
      this.recount();
    }
  }

  /**
   * Returns the number of messages that have not been delivered yet. `stored` is the stream's
   * `storedFor` count.
   */
  pendingOf(stored: number): number {
    return Math.max(0, this.#basis + stored) + (this.order?.backlogged ?? 0);
  }

  /**
   * While the count is under way, this is an upper bound: the number of messages on all subjects.
   */
  get pending(): number {
    const { index, state } = this.#stream.store;
    this.#catchUp();
    if (this.isCounting) {
      return index.countBetween(this.#next, state.lastSequence) + (this.order?.backlogged ?? 0);
    }
    return this.#next > state.lastSequence
      ? (this.order?.backlogged ?? 0)
      : this.pendingOf(this.#stream.storedFor(this.#listener));
  }

  /** Like `pending`, but null if the number is not known without a scan. */
  get exactPending(): number | null {
    const { pending } = this;
    const isCountTrivial = this.#lasts === null && this.#listener.filter.isAll;
    return (this.isCounting && !isCountTrivial) || this.#isUncounted ? null : pending;
  }

  /** The cursor chooses the first matching message at or after this sequence. */
  get firstCandidate(): number {
    const listed = this.#lasts?.nextPresent(0) ?? -1;
    return listed < 0 ? Math.max(this.#next, this.#resume + 1) : listed;
  }

  /** Fills the view with the next message to deliver for the first time. */
  read(view: MessageView): ReadResult | "later" {
    return this.order === null ? this.readInSequence(view) : this.order.read(view);
  }

  /**
   * Fills the view with the next visible message. "later" means that `onScanned` will be called.
   */
  readInSequence(view: MessageView): ReadResult | "later" {
    const stream = this.#stream;
    if (this.#isAhead || this.#isUncounted) {
      this.#catchUp();
    }
    if (this.#isUncounted || this.#hasFailed) {
      this.#hasFailed = false;
      return "unavailable";
    }
    if (this.#counting !== null || this.#seeking !== null) {
      return "later";
    }
    const listed = this.#lasts === null ? "absent" : this.#readListed(this.#lasts, view);
    const visible = stream.visibleSequence;
    if (listed !== "absent" || this.#next > visible) {
      return listed;
    }
    const { filter } = this.#listener;
    const earliest = stream.earliestFor(this.#listener, this.#next);
    const from = filter.isAll || earliest > visible ? earliest : this.#findNearby(earliest, view);
    if (from === "unavailable") {
      return from;
    }
    if (from === 0) {
      this.#seek(earliest);
      return this.readInSequence(view);
    }
    const result = readNext(stream.store, filter, this.#next, view, visible, from);
    if (result === "absent") {
      this.#next = visible + 1;
      if (visible === stream.store.state.lastSequence) {
        this.#basis = -stream.storedFor(this.#listener);
      }
    }
    return result;
  }

  /**
   * Returns a reader for `readDense`, or null unless many of the next messages match. It must be
   * called directly after `advance`.
   */
  denseReader(view: MessageView): DenseReader | null {
    const stream = this.#stream;
    const { store } = stream;
    const next = this.#next;
    const isDense =
      stream.visibleSequence - next >= minDenseReads &&
      this.#lasts === null &&
      isLocal(store, next) &&
      !isAwaited(store, next) &&
      (this.#basis + stream.storedFor(this.#listener)) * denseRatio >=
        store.state.lastSequence - next;
    return isDense ? new DenseReader(store, next, view) : null;
  }

  /** Like `readInSequence`, but after "absent" that must search for the message. */
  readDense(reader: DenseReader, view: MessageView): ReadResult {
    const { store, visibleSequence } = this.#stream;
    const { filter } = this.#listener;
    for (let left = maxDenseGap; left > 0; left--) {
      const sequence = store.nextPresent(this.#next);
      const result = sequence > visibleSequence ? "absent" : reader.read(sequence);
      if (
        result !== "found" ||
        filter.matchesAt(view.bytes, view.subjectStart, view.subjectLength)
      ) {
        return result;
      }
      this.#next = sequence + 1;
    }
    return "absent";
  }

  /**
   * Moves up to a cold record, so that the records before it are not needed again after the wait.
   */
  #findNearby(from: number, view: MessageView): number | "unavailable" {
    const { store, visibleSequence } = this.#stream;
    view.isCold = false;
    const found = findNearby(store, this.#listener.filter, from, view);
    if (view.isCold && !isAwaited(store, this.#next, view.sequence)) {
      this.#next = Math.max(this.#next, Math.min(view.sequence, visibleSequence + 1));
    }
    return found;
  }

  /** Moves to the next match, or past the visible messages if none of them matches. */
  #seek(from: number): void {
    const stream = this.#stream;
    const { store, scans } = stream;
    // A search without an end might never catch up with the publishers. `earliestFor` covers their
    // messages.
    const upTo = store.state.lastSequence;
    const search = store.search.seekNext(this.#listener.filter, from, upTo);
    const scan = scans.run(
      search,
      (found) => {
        const wasSeeking = this.#seeking !== null;
        const end = Math.min(upTo, stream.visibleSequence) + 1;
        const next = found === "unavailable" ? 0 : Math.min(found, end);
        this.#seeking = null;
        this.#hasFailed = next === 0 || isAwaited(store, this.#next, next);
        this.#next = this.#hasFailed ? this.#next : Math.max(this.#next, next);
        if (wasSeeking) {
          this.onScanned?.();
        }
      },
      true,
    );
    this.#seeking = scan ?? this.#seeking;
  }

  /** Advances past the message that `read` returned, after it has been delivered. */
  take(sequence: number): void {
    if (this.order === null) {
      this.advance(sequence);
    } else {
      this.order.take(sequence);
    }
  }

  /** Advances past the message that `readInSequence` returned. */
  advance(sequence: number): void {
    this.#next = sequence + 1;
    this.#basis--;
    this.#lasts?.remove(sequence);
  }

  /**
   * Whether `read` returns every matching message in sequence order, so that the ones after it may
   * be sent without reading them.
   */
  get isSequential(): boolean {
    return this.#lasts === null && this.order === null;
  }

  /**
   * Advances past `count` consecutive messages. Not while the last message of each subject is being
   * listed.
   */
  takeRange(first: number, count: number): void {
    this.#next = first + count;
    this.#basis -= count;
  }

  /**
   * Adjusts the count after a matching message was removed. Returns whether the cursor would have
   * chosen that message.
   */
  removed(sequence: number): boolean {
    if (sequence < this.#next) {
      return false;
    }
    const lasts = this.#lasts;
    if (lasts === null || sequence > this.#resume || lasts.remove(sequence)) {
      this.#basis--;
      return true;
    }
    return false;
  }

  #chosen(
    config: ConsumerConfig,
    view: MessageView,
    lastSequence: number,
    visibleSequence: number,
  ): number {
    const { store } = this.#stream;
    const firstSequence = firstExisting(store);
    if (config.optStartSequence > 0n) {
      return startSequenceOf(config.optStartSequence);
    }
    switch (config.deliverPolicy) {
      case "last":
        return store.describePrevious(this.#listener.filter, visibleSequence, view)
          ? view.sequence
          : firstSequence;
      case "by_start_time":
        return sequenceAtTime(this.#stream, config.optStartTimeNanos ?? 0n, view);
      case "new":
        return lastSequence + 1;
      default:
        return firstSequence;
    }
  }

  #readListed(lasts: SequenceSet, view: MessageView): ReadResult {
    const { store } = this.#stream;
    while (lasts.size > 0) {
      const sequence = lasts.nextPresent(0);
      const result = readMessage(store, sequence, view);
      if (result !== "absent") {
        return result === "found" ? result : readListed(store, firstOf(lasts), 0, view);
      }
      lasts.remove(sequence);
      this.#basis--;
    }
    this.#lasts = null;
    this.#next = Math.max(this.#next, this.#resume + 1);
    this.#resume = 0;
    return "absent";
  }
}

/** Returns the first sequences, whose downloads can run together. */
function firstOf(sequences: SequenceSet): number[] {
  const first: number[] = [];
  for (let at = sequences.nextPresent(0); at >= 0 && first.length < listedAtOnce;) {
    first.push(at);
    at = sequences.nextPresent(at + 1);
  }
  return first;
}

/** Returns the sequence of the first message stored at or after this time. */
function sequenceAtTime(stream: StreamAccess, nanos: bigint, view: MessageView): number {
  const { store } = stream;
  let sequence = store.sequenceAt(Number(nanos / bigNanosPerMicro));
  while (store.describe(sequence, view) && view.timeNanos < nanos) {
    sequence++;
  }
  return sequence;
}
