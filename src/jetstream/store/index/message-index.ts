// Indexes a store's messages: the stream state, per-subject totals, deleted sequences, expiry times
// and tags. Both the file store and the memory store use it. It contains no messages, and asks the
// store when one must be read.

import { assert } from "../../../base/assert.ts";
import type { ByteSnapshot, ByteSource } from "../../../base/byte-snapshot.ts";
import { DeadlineQueue } from "../../../base/deadline-queue.ts";
import type { Gradual } from "../../../base/gradual.ts";
import { SequenceSet } from "../../../base/sequence-set.ts";
import { compareText } from "../../../base/text.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import type { MessageContent } from "../../../storage/log/record.ts";
import { SubjectTree } from "../../../subjects/subject-tree.ts";
import { WalkPosition } from "../../../subjects/subject-walk.ts";
import { ClockShifts } from "../clock-shifts.ts";
import {
  messageTag,
  type NewMessage,
  type StoreIndex,
  type SubjectTotals,
} from "../message-store.ts";
import type { MessageView } from "../message-view.ts";
import type { SubjectFilter } from "../subject-filter.ts";
import { TimeSpans } from "../time-spans.ts";
import { type IndexParts, IndexState, loadIndex, snapshotIndex } from "./index-dump.ts";
import { RangeTotals } from "./range-totals.ts";
import type { RemovalBatch } from "./removal-batch.ts";

/** The queries that the index makes to its store. */
export interface IndexedStore {
  /**
   * The first message on a literal subject from `from` to its last one, `to`; 0 if there is none.
   */
  firstOf(subject: TextBytes, from: number, to: number): number;
  /** The last message on a literal subject from `from` to `to`; 0 if there is none. */
  lastOf(subject: TextBytes, from: number, to: number): number;
}

/** Follows the changes of the index for counts and searches. */
export interface IndexObserver {
  /** The number of unfinished counts, which `invalidated` would restart. */
  readonly size: number;
  /** `delta` messages of the subject, all from `first` to `last`, were added or removed. */
  changed(subject: string, first: number, last: number, delta: number): void;
  /** Messages of unknown subjects have changed. */
  invalidated(): void;
}

/**
 * `first` and `last` are bounds for the subject's sequences, which need no read. Returning false
 * ends the walk.
 */
export type BoundsVisit = (
  messages: number,
  first: number,
  last: number,
  subject: { readonly text: string },
) => boolean;

/** Stands for a neighbouring message on the same subject whose sequence the store does not know. */
export const unknownNeighbour: number = -1;

const tags: readonly number[] = Object.values(messageTag);

export class MessageIndex implements StoreIndex {
  readonly state: IndexState;
  /**
   * A second index that is being built from the stored messages (file-integrity.ts). It is
   * discarded when a change invalidates it.
   */
  recount: MessageIndex | null = null;
  /**
   * Messages that became unreadable after they were counted. The subject totals and the byte count
   * still include them.
   */
  readonly miscounted: SequenceSet = new SequenceSet();
  readonly times: TimeSpans = new TimeSpans();
  readonly shifts: ClockShifts = new ClockShifts();
  readonly ranges: RangeTotals;
  #attached: IndexedStore | null;
  #deletes: SequenceSet = new SequenceSet();
  #subjects: SubjectTree = new SubjectTree();
  readonly #key: TextBytes = new TextBytes();
  observer: IndexObserver | null = null;
  removedLists: StoreIndex["removedLists"] = null;
  readonly #removedSubject: TextBytes = new TextBytes();
  unobservedChanges = 0;
  addedSubjects = 0;
  /**
   * The number of restored messages so far. A search that has passed their sequences must begin
   * again.
   */
  restorations = 0;
  readonly #expiry: DeadlineQueue = new DeadlineQueue((sequence) => this.isPresent(sequence));
  /** The messages with each tag, in the order of `tags`. */
  #tagged: SequenceSet[] = tags.map(() => new SequenceSet());

  /** Without a store, the index only takes changes, until `attach` is called. */
  constructor(store: IndexedStore | null, firstSequence: number) {
    this.#attached = store;
    this.state = new IndexState(firstSequence);
    this.ranges = new RangeTotals(this.state);
  }

  attach(store: IndexedStore): void {
    this.#attached = store;
  }

  get #store(): IndexedStore {
    assert(this.#attached !== null, "the index was queried before it had a store");
    return this.#attached;
  }

  get memoryBytes(): number {
    const parts = [this.#subjects, this.#deletes, this.#expiry, this.ranges, ...this.#tagged];
    return parts.reduce((sum, part) => sum + part.memoryBytes, 512);
  }

  isPresent(sequence: number): boolean {
    const { firstSequence, lastSequence } = this.state;
    return sequence >= firstSequence && sequence <= lastSequence && !this.#deletes.has(sequence);
  }

  /** The first message at or after `from`; above `lastSequence` if there is none. */
  nextPresent(from: number): number {
    const start = Math.max(from, this.state.firstSequence);
    return this.#deletes.size === 0 ? start : this.#deletes.nextAbsent(start);
  }

  /** The first sequence at or after `from` that has no message. */
  nextAbsent(from: number): number {
    if (!this.isPresent(from)) {
      return from;
    }
    const gap = this.#deletes.nextPresent(from);
    return gap < 0 ? this.state.lastSequence + 1 : gap;
  }

  /** The last message at or before `upTo`; below `firstSequence` if there is none. */
  previousPresent(upTo: number): number {
    const start = Math.min(upTo, this.state.lastSequence);
    return this.#deletes.size === 0 ? start : this.#deletes.previousAbsent(start);
  }

  /** Counts the messages from `first` to `last`. */
  countBetween(first: number, last: number): number {
    const from = Math.max(first, this.state.firstSequence);
    const to = Math.min(last, this.state.lastSequence);
    return from > to ? 0 : to - from + 1 - this.#deletes.countBetween(from, to);
  }

  copyGaps(): SequenceSet {
    return this.#deletes.copy();
  }

  eachGap(visit: (first: number, last: number) => boolean | undefined): void {
    this.#deletes.eachRun(visit);
  }

  // --- changes

  /**
   * Adds a run of `count` messages that starts with `message` and costs `cost` in total. Returns
   * the previous sequence on its subject: 0 if there is none, or `unknownNeighbour`. For
   * `taggedCount`, see `MessageRun`.
   */
  added(
    message: MessageContent,
    subject: TextBytes,
    cost: number,
    count = 1,
    taggedCount: number = count,
  ): number {
    const { state } = this;
    const { sequence } = message;
    assert(sequence > state.lastSequence, "the message's sequence is not after the last sequence");
    this.skipTo(sequence);
    if (state.messages === 0) {
      state.firstTimeMicros = message.timeMicros;
      state.firstRestNanos = message.restNanos;
    }
    state.lastSequence = sequence + count - 1;
    state.lastTimeMicros = message.timeMicros + count - 1;
    state.lastRestNanos = message.restNanos;
    this.times.added(sequence, message.timeMicros, state.lastTimeMicros);
    state.messages += count;
    state.bytes += cost;
    if (message.expiresMicros > 0) {
      this.#expiry.add(sequence, message.expiresMicros);
    }
    if (message.tags !== 0 && taggedCount > 0) {
      this.#tag(sequence, sequence + taggedCount - 1, message.tags);
    }
    this.observer?.changed(subject.text, sequence, state.lastSequence, count);
    const previous = this.#count(subject, sequence, count);
    this.ranges.added(subject, sequence, count, previous);
    return previous;
  }

  /** Ensures that the next message has a sequence of at least `next`. */
  skipTo(next: number): void {
    const { state } = this;
    if (next <= state.lastSequence + 1) {
      return;
    }
    if (state.messages === 0) {
      state.firstSequence = next;
    } else {
      this.#deletes.addRange(state.lastSequence + 1, next - 1);
      state.deleted = this.#deletes.size;
    }
    state.lastSequence = next - 1;
  }

  /**
   * Removes the message in the view. `previous` and `next` are its neighbours on the same subject,
   * or 0 for none; `previous` may already be removed. Returns true if the first message changed, in
   * which case `setFirstTime` must be called before the state is read.
   */
  removed(
    view: MessageView,
    cost: number,
    previous: number = unknownNeighbour,
    next: number = unknownNeighbour,
  ): boolean {
    const { state } = this;
    const { sequence } = view;
    this.observer?.changed(view.subject, sequence, sequence, -1);
    if (this.removedLists !== null) {
      const subject = this.#removedSubject.point(view.bytes, view.subjectStart, view.subjectLength);
      appendToEach(this.removedLists(subject), sequence);
    }
    this.#uncount(view.bytes, view, 1, sequence, sequence, previous, next);
    if (this.recount?.isPresent(sequence)) {
      this.recount.removed(view, cost, previous, next);
    }
    if (view.expiresMicros > 0) {
      this.#expiry.noteDead();
    }
    this.#untag(sequence);
    state.messages--;
    state.bytes -= cost;
    return this.#leaveGap(sequence);
  }

  /** False while the subject totals include lost messages, or are being counted again. */
  get takesBatches(): boolean {
    return this.recount === null && this.miscounted.size === 0;
  }

  /**
   * Removes the messages of a batch. `nextAfter` returns the next message on the subject of a
   * removed one. If the first message has changed, `setFirstTime` must be called before the state
   * is read.
   */
  removedBatch(batch: RemovalBatch, nextAfter?: (sequence: number) => number): void {
    const { state } = this;
    const { size, bytes } = batch;
    assert(size > 0 && this.takesBatches, "the index cannot remove this batch");
    this.#reportBatch(batch);
    batch.eachRun((run) => {
      const next = nextAfter?.(run.last) ?? unknownNeighbour;
      this.#uncount(bytes, run, run.count, run.first, run.last, unknownNeighbour, next);
    });
    state.bytes -= batch.totalCost;
    const last = batch.sequenceAt(size - 1);
    if (batch.sequenceAt(0) === state.firstSequence && this.countBetween(0, last) === size) {
      state.messages -= size;
      this.removedBelow(last + 1);
    } else {
      const isTagged = this.#tagged.some((set) => set.size > 0);
      for (let position = 0; position < size; position++) {
        const sequence = batch.sequenceAt(position);
        if (isTagged) {
          this.#untag(sequence);
        }
        state.messages--;
        this.#leaveGap(sequence);
      }
    }
    for (let left = state.messages > 0 ? batch.expiring : 0; left > 0; left--) {
      this.#expiry.noteDead();
    }
  }

  #reportBatch(batch: RemovalBatch): void {
    const { removedLists } = this;
    const subject = this.#removedSubject;
    for (let position = 0; position < batch.size && this.observer !== null; position++) {
      const sequence = batch.sequenceAt(position);
      this.observer.changed(batch.pointAtSubject(position, subject).text, sequence, sequence, -1);
    }
    if (removedLists === null) {
      return;
    }
    const bySubject = new Array<readonly number[][] | null>(batch.subjectCount).fill(null);
    for (let position = 0; position < batch.size; position++) {
      const number = batch.subjectNumberAt(position);
      const lists = bySubject[number] ?? removedLists(batch.pointAtSubject(position, subject));
      bySubject[number] = lists;
      appendToEach(lists, batch.sequenceAt(position));
    }
  }

  /**
   * Whether unfinished work follows each removed message, so that `uncountBelow` must not be used.
   */
  get isObserved(): boolean {
    return (this.observer?.size ?? 0) > 0 || this.removedLists !== null || this.recount !== null;
  }

  /**
   * Subtracts a subject's `count` messages below `below`. `removedBelow` must follow, after all
   * subjects that have any.
   */
  uncountBelow(below: number, subject: TextBytes, count: number, cost: number): void {
    const subjects = this.#subjects;
    const entry = subjects.findBytes(subject);
    assert(entry !== 0, "the subject of a message is not in the index");
    assert(!this.isObserved, "messages were removed in bulk from an observed index");
    this.observer?.invalidated();
    const messages = subjects.messages(entry) - count;
    if (messages === 0) {
      subjects.removeAt(subject.bytes, subject.start, subject.length);
    } else {
      subjects.set(entry, messages, below, subjects.last(entry));
      subjects.setStale(entry, true, subjects.isLastStale(entry));
    }
    this.state.messages -= count;
    this.state.bytes -= cost;
  }

  /** Completes `uncountBelow`. `setFirstTime` must be called before the state is read. */
  removedBelow(below: number): void {
    const { state } = this;
    if (state.messages === 0) {
      this.#emptied(state.lastSequence + 1);
      return;
    }
    state.firstSequence = this.nextPresent(below);
    for (const set of [this.#deletes, ...this.#tagged]) {
      if (set.size > 0) {
        set.removeBelow(state.firstSequence);
      }
    }
    state.deleted = this.#deletes.size;
    state.subjects = this.#subjects.size;
  }

  /**
   * Removes an unreadable message. Its subject and size are unknown, so the subject totals and the
   * byte count stay unchanged. The result is as for `removed`.
   */
  vanished(sequence: number): boolean {
    assert(this.isPresent(sequence), "the message reported as missing is not in the index");
    this.miscounted.add(sequence);
    this.unobservedChanges++;
    this.observer?.invalidated();
    this.recount = null;
    this.#untag(sequence);
    this.state.messages--;
    return this.#leaveGap(sequence);
  }

  /** Adds a lost message back to the index. */
  restored(message: NewMessage, cost: number): void {
    const { state } = this;
    const { sequence, timeMicros, restNanos, expiresMicros } = message;
    assert(
      sequence <= state.lastSequence && !this.isPresent(sequence),
      "the restored message was not lost",
    );
    this.recount = null;
    if (sequence < state.firstSequence) {
      this.#deletes.addRange(sequence, state.firstSequence - 1);
      state.firstSequence = sequence;
      this.setFirstTime(timeMicros, restNanos);
    }
    if (timeMicros > state.lastTimeMicros) {
      state.lastTimeMicros = timeMicros;
      state.lastRestNanos = restNanos;
    }
    this.times.restored(sequence, timeMicros);
    this.#deletes.remove(sequence);
    this.restorations++;
    this.unobservedChanges++;
    this.ranges.clear();
    this.observer?.invalidated();
    state.deleted = this.#deletes.size;
    state.messages++;
    this.#tag(sequence, sequence, message.tags);
    const isCounted = this.miscounted.remove(sequence);
    this.#addRestored(message.subject, sequence, isCounted ? 0 : 1);
    if (!isCounted) {
      state.bytes += cost;
      if (expiresMicros > 0) {
        this.#expiry.add(sequence, expiresMicros);
      }
    }
  }

  /** Takes the subject totals and the byte count from a recount that has seen every message. */
  adopt(recount: MessageIndex): void {
    this.#subjects = recount.#subjects;
    this.unobservedChanges++;
    this.observer?.invalidated();
    this.state.bytes = recount.state.bytes;
    this.state.subjects = recount.state.subjects;
    this.miscounted.clear();
    this.recount = null;
  }

  setFirstTime(micros: number, restNanos: number): void {
    this.state.firstTimeMicros = micros;
    this.state.firstRestNanos = restNanos;
    this.times.removeBelow(this.state.firstSequence);
  }

  /** Removes all messages. The next one has a sequence of at least `next`. */
  clear(next: number): void {
    this.state.messages = 0;
    this.unobservedChanges++;
    this.#emptied(Math.max(next, this.state.lastSequence + 1));
  }

  // --- subjects

  /** Returns null if no message has the subject. */
  totals(subject: string): SubjectTotals | null {
    const subjects = this.#subjects;
    const key = this.#key.set(subject);
    const entry = subjects.findBytes(key);
    if (entry === 0) {
      return null;
    }
    this.#settle(entry, key);
    const messages = subjects.messages(entry);
    return { messages, first: subjects.first(entry), last: subjects.last(entry) };
  }

  /** Like `totals`, but reads no message, so `first` and `last` are only bounds. */
  boundsOf(subject: TextBytes): SubjectTotals | null {
    const tree = this.#subjects;
    const entry = tree.findBytes(subject);
    return entry === 0
      ? null
      : { messages: tree.messages(entry), first: tree.first(entry), last: tree.last(entry) };
  }

  /** Whether `boundsOf(subject).last` is the subject's last message, and not only a bound. */
  hasExactLast(subject: TextBytes): boolean {
    const entry = this.#subjects.findBytes(subject);
    return entry !== 0 && !this.#subjects.isLastStale(entry);
  }

  /** Like `totals(...).last` without allocating; 0 if no message has the subject. */
  lastOf(subject: string): number {
    const key = this.#key.set(subject);
    const entry = this.#subjects.findBytes(key);
    if (entry === 0) {
      return 0;
    }
    if (this.#subjects.isLastStale(entry)) {
      this.#settle(entry, key);
    }
    return this.#subjects.last(entry);
  }

  /** Like `lastOf`, for a subject in a byte array. */
  lastAt(bytes: Uint8Array, start: number, length: number): number {
    const entry = this.#subjects.findAt(bytes, start, length);
    if (entry === 0) {
      return 0;
    }
    const { last, isLastStale } = this.#subjects.entry(entry);
    if (!isLastStale) {
      return last;
    }
    this.#settle(entry, this.#key.copy(bytes, start, length));
    return this.#subjects.last(entry);
  }

  /** Like `totals(...).messages` without allocating; 0 if no message has the subject. */
  messagesOf(subject: TextBytes): number {
    const entry = this.#subjects.findBytes(subject);
    return entry === 0 ? 0 : this.#subjects.messages(entry);
  }

  /**
   * Returns the subject's first sequence if it has more than `max` messages, and otherwise 0. Does
   * not allocate.
   */
  firstAbove(subject: TextBytes, max: number): number {
    const entry = this.#subjects.findBytes(subject);
    if (entry === 0 || this.#subjects.messages(entry) <= max) {
      return 0;
    }
    this.#settle(entry, subject);
    return this.#subjects.first(entry);
  }

  eachSubject(
    filter: SubjectFilter,
    visit: (subject: string, totals: SubjectTotals) => boolean | undefined,
    position: WalkPosition = new WalkPosition(),
  ): void {
    const totals = new VisitedTotals(this.#subjects, (entry, text) =>
      this.#settle(entry, this.#key.set(text)),
    );
    this.#eachEntry(filter, (entry, { text }) => visit(text, totals.visit(entry, text)), position);
  }

  eachLast(filter: SubjectFilter, position: WalkPosition, visit: (last: number) => void): void {
    const subjects = this.#subjects;
    const visitEntry = (entry: number, subject: { readonly text: string }): boolean => {
      if (subjects.isLastStale(entry)) {
        this.#settle(entry, this.#key.set(subject.text));
      }
      visit(subjects.last(entry));
      return true;
    };
    this.#eachEntry(filter, visitEntry, position);
  }

  /** Like `eachSubject`, but never reads a message, and creates no string. */
  eachBounds(filter: SubjectFilter, position: WalkPosition, visit: BoundsVisit): void {
    const subjects = this.#subjects;
    this.#eachEntry(
      filter,
      (entry, subject) => {
        const { messages, first, last } = subjects.entry(entry);
        return visit(messages, first, last, subject);
      },
      position,
    );
  }

  /** See `SubjectTree.lowerBound`. */
  lowerBound(filter: SubjectFilter, from: number, maxNodes: number): number {
    return this.#subjects.lowerBound(filter.steps, from, maxNodes);
  }

  /**
   * Returns a lower bound for the literal subject's first message at or after `from`, or Infinity
   * if there is none.
   */
  firstPossible(subject: string, from: number): number {
    const subjects = this.#subjects;
    const entry = subjects.find(subject);
    return entry === 0 || subjects.last(entry) < from
      ? Number.POSITIVE_INFINITY
      : Math.max(subjects.first(entry), from);
  }

  /**
   * Counts the matching messages from `from` on, or returns null if that needs more than the root
   * of the subject tree.
   */
  countAtOnce(filter: SubjectFilter, from: number): number | null {
    const { firstSequence, lastSequence, messages } = this.state;
    if (from > lastSequence || messages === 0) {
      return 0;
    }
    if (!filter.isAll && !this.#subjects.allBegin(filter.prefix)) {
      return null;
    }
    return from <= firstSequence ? messages : this.countBetween(from, lastSequence);
  }

  // --- expiry and tags

  get nextExpiryMicros(): number {
    return this.#expiry.next();
  }

  trimExpiries(): boolean {
    return this.#expiry.trim();
  }

  expired(nowMicros: number, max: number): readonly number[] {
    return this.#expiry.due(nowMicros, max);
  }

  /** Visits the messages with the tag in order, from `from` on. */
  eachTagged(tag: number, from: number, visit: (sequence: number) => boolean | undefined): void {
    this.#tagged[tags.indexOf(tag)]?.eachRun((first, last) => {
      for (let sequence = Math.max(first, from); sequence <= last; sequence++) {
        if (visit(sequence) === false) {
          return false;
        }
      }
      return true;
    }, from);
  }

  // --- serialization

  snapshot(): ByteSnapshot {
    return snapshotIndex(this.#parts);
  }

  /**
   * Loads a snapshot into a new index. Returns false, leaving it empty, if the bytes are invalid.
   * The caller verifies checksums.
   */
  *load(source: ByteSource): Gradual<boolean> {
    const parts = this.#parts;
    if (!(yield* loadIndex(source, parts))) {
      this.clear(this.state.lastSequence + 1);
      return false;
    }
    this.#deletes = parts.deletes;
    this.#tagged = parts.tagged;
    this.state.deleted = parts.deletes.size;
    this.state.subjects = this.#subjects.size;
    return true;
  }

  /**
   * Frees the subjects and expiry times. Afterwards, the index can only tell which sequences are
   * present.
   */
  keepOnlySequences(): void {
    this.#subjects.clear();
    this.#expiry.clear();
  }

  get #parts(): IndexParts {
    const { state, times, shifts, ranges } = this;
    const [deletes, expiry, tagged, subjects] = [
      this.#deletes,
      this.#expiry,
      this.#tagged,
      this.#subjects,
    ];
    return { state, deletes, expiry, tagged, times, shifts, ranges, subjects };
  }

  #tag(first: number, last: number, sum: number): void {
    for (let index = 0; index < tags.length; index++) {
      if ((sum & (tags[index] ?? 0)) !== 0) {
        this.#tagged[index]?.addRange(first, last);
      }
    }
  }

  /**
   * Records a removal and returns true if the first message changed. Trimming the bitmap recounts
   * it, so that is done only when needed.
   */
  #leaveGap(sequence: number): boolean {
    const { state } = this;
    if (state.messages === 0) {
      this.#emptied(state.lastSequence + 1);
      return false;
    }
    const isFirst = sequence === state.firstSequence;
    if (isFirst) {
      state.firstSequence = this.#deletes.nextAbsent(sequence + 1);
      if (state.firstSequence > sequence + 1) {
        this.#deletes.removeBelow(state.firstSequence);
      }
    } else {
      this.#deletes.add(sequence);
      this.ranges.invalidate(sequence);
    }
    state.deleted = this.#deletes.size;
    return isFirst;
  }

  #untag(sequence: number): void {
    for (const set of this.#tagged) {
      if (set.size > 0) {
        set.remove(sequence);
      }
    }
  }

  #emptied(next: number): void {
    const { state } = this;
    this.recount = null;
    this.observer?.invalidated();
    this.miscounted.clear();
    state.bytes = 0;
    state.firstSequence = next;
    state.lastSequence = next - 1;
    state.firstTimeMicros = 0;
    state.firstRestNanos = 0;
    state.subjects = 0;
    state.deleted = 0;
    this.#deletes.clear();
    this.#subjects.clear();
    this.times.clear();
    this.ranges.clear();
    this.#expiry.clear();
    for (const set of this.#tagged) {
      set.clear();
    }
  }

  /**
   * Updates a subject's totals. Returns its previous last sequence, or `unknownNeighbour` if that
   * was stale.
   */
  #count(subject: TextBytes, sequence: number, count: number): number {
    const subjects = this.#subjects;
    const entry = subjects.insertBytes(subject);
    const { messages, first, last: former, isFirstStale, isLastStale } = subjects.entry(entry);
    const last = sequence + count - 1;
    if (messages === 0) {
      subjects.set(entry, count, sequence, last);
      this.addedSubjects++;
      this.state.subjects = subjects.size;
      return 0;
    }
    if (isLastStale) {
      subjects.setStale(entry, isFirstStale, false);
    }
    subjects.set(entry, messages + count, first, last);
    return isLastStale ? unknownNeighbour : former;
  }

  /** Widens the subject's bounds to include the sequence, and adds `added` to its count. */
  #addRestored(subject: string, sequence: number, added: number): void {
    const subjects = this.#subjects;
    const entry = subjects.insert(subject);
    const messages = subjects.messages(entry);
    const first = messages === 0 ? sequence : subjects.first(entry);
    const last = messages === 0 ? sequence : subjects.last(entry);
    // A stale value is only a bound, so a sequence beyond it is exact.
    const isFirstStale = messages > 0 && subjects.isFirstStale(entry) && sequence >= first;
    const isLastStale = messages > 0 && subjects.isLastStale(entry) && sequence <= last;
    subjects.set(entry, messages + added, Math.min(first, sequence), Math.max(last, sequence));
    subjects.setStale(entry, isFirstStale, isLastStale);
    this.state.subjects = subjects.size;
  }

  /**
   * Subtracts a subject's `count` messages from `from` to `to`. `previous` and `next` are its
   * messages before and after those.
   */
  #uncount(
    bytes: Uint8Array,
    { subjectStart, subjectLength }: Pick<MessageView, "subjectStart" | "subjectLength">,
    count: number,
    from: number,
    to: number,
    previous: number,
    next: number,
  ): void {
    const subjects = this.#subjects;
    // A limit on a subject removes the first message of the subject that was just looked up.
    const found = subjects.lastFound;
    const known = found === 0 ? null : subjects.entry(found);
    const isFound = known !== null && known.first === from && !known.isFirstStale;
    const entry = isFound ? found : subjects.findAt(bytes, subjectStart, subjectLength);
    assert(entry !== 0, "the subject of a message is not in the index");
    let { messages, first, last, isFirstStale, isLastStale } = subjects.entry(entry);
    messages -= count;
    if (messages === 0) {
      subjects.removeAt(bytes, subjectStart, subjectLength);
      this.state.subjects = subjects.size;
      return;
    }
    if (first >= from && first <= to) {
      isFirstStale = next <= 0;
      first = isFirstStale ? to + 1 : next;
    }
    if (last >= from && last <= to) {
      isLastStale = previous <= 0 || !this.isPresent(previous);
      last = isLastStale ? from - 1 : previous;
    }
    if (messages === 1 && isFirstStale !== isLastStale) {
      first = isFirstStale ? last : first;
      last = first;
      isFirstStale = false;
      isLastStale = false;
    }
    subjects.set(entry, messages, first, last);
    subjects.setStale(entry, isFirstStale, isLastStale);
  }

  /**
   * Makes a subject's stale first and last sequences exact. They are lower and upper bounds, so the
   * store searches between them.
   */
  #settle(entry: number, subject: TextBytes): void {
    const subjects = this.#subjects;
    const { isFirstStale, isLastStale } = subjects.entry(entry);
    if (!isFirstStale && !isLastStale) {
      return;
    }
    let first = subjects.first(entry);
    let last = subjects.last(entry);
    // The last comes first, because the store may find the first message by counting back from the
    // last one.
    last = isLastStale ? this.#store.lastOf(subject, first, last) || last : last;
    first = isFirstStale ? this.#store.firstOf(subject, first, last) || first : first;
    subjects.set(entry, subjects.messages(entry), first, last);
    subjects.setStale(entry, false, false);
  }

  #eachEntry(
    filter: SubjectFilter,
    visit: (entry: number, subject: { readonly text: string }) => boolean | undefined,
    position: WalkPosition,
  ): void {
    const { literal } = filter;
    if (filter.isAll) {
      this.#subjects.each(visit, position);
    } else if (literal === null) {
      this.#subjects.match(filter.steps, visit, position);
    } else {
      const entry = compareText(literal, position.after) > 0 ? this.#subjects.find(literal) : 0;
      position.isComplete = true;
      if (entry !== 0) {
        visit(entry, { text: literal });
      }
    }
  }
}

function appendToEach(lists: readonly number[][], sequence: number): void {
  for (let at = 0; at < lists.length; at++) {
    lists[at]?.push(sequence);
  }
}

/**
 * Provides a subject's totals during an iteration. Stale first and last sequences are resolved only
 * when they are accessed.
 */
class VisitedTotals implements SubjectTotals {
  readonly #subjects: SubjectTree;
  readonly #settle: (entry: number, subject: string) => void;
  #entry = 0;
  #subject = "";

  constructor(subjects: SubjectTree, settle: (entry: number, subject: string) => void) {
    this.#subjects = subjects;
    this.#settle = settle;
  }

  visit(entry: number, subject: string): this {
    this.#entry = entry;
    this.#subject = subject;
    return this;
  }

  get messages(): number {
    return this.#subjects.messages(this.#entry);
  }

  get first(): number {
    if (this.#subjects.isFirstStale(this.#entry)) {
      this.#settle(this.#entry, this.#subject);
    }
    return this.#subjects.first(this.#entry);
  }

  get last(): number {
    if (this.#subjects.isLastStale(this.#entry)) {
      this.#settle(this.#entry, this.#subject);
    }
    return this.#subjects.last(this.#entry);
  }
}
