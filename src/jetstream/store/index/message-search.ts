// Searches a store's messages by subject, using the index and a source that reads single messages.
// It keeps no messages. A long search alternates between a scan of the records and a walk of the
// subject tree, and so costs about as much as the cheaper one.

import { atOnce, type Gradual } from "../../../base/gradual.ts";
import { SequenceSet } from "../../../base/sequence-set.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import { WalkPosition } from "../../../subjects/subject-walk.ts";
import type { OnChanged } from "../kept-counts.ts";
import type { StoreSearch } from "../message-store.ts";
import { MessageView } from "../message-view.ts";
import { SubjectFilter } from "../subject-filter.ts";
import { coldSequence } from "../unreadable.ts";
import { firstStepCost, lowerBound, quickLowerBound, upperBound } from "./match-bounds.ts";
import { MatchCounter } from "./match-counter.ts";
import { hopCost, MatchPositions, PositionRing } from "./match-positions.ts";
import type { IndexedStore } from "./message-index.ts";
import type { MessageSource, RemoteSearch, SubjectMatcher } from "./message-source.ts";
import { RecentResults } from "./recent-results.ts";
import { RunningCounts } from "./running-counts.ts";
import {
  averageRecordCost,
  linkCost,
  maxStepCost,
  maxStepNodes,
  nodeCost,
  recordCost,
} from "./search-costs.ts";
import { sparseMatches } from "./sparse-matches.ts";
import { firstLinked, followChain, messageBefore } from "./subject-chains.ts";

const none: number = Number.POSITIVE_INFINITY;
/**
 * The number of messages that are scanned for one subject before its back links or the remote
 * totals are used.
 */
const singleSubjectScanLimit = 16;
/** The cost of the scan with which a single lookup begins, before it walks the subject tree. */
const probeCost = 4;
/**
 * Limits the back links that are followed to find a subject's first message. With more messages,
 * the store is scanned instead.
 */
const maxHops = 256;

/** Bounds the scan that precedes a walk, which may well succeed after a longer gap. */
const maxWalkDelay = 16_384;

/** Matches that are closer together than this are found about as quickly without a list. */
const minListedGap = 2 * linkCost;
/** A reader's matches are listed once it has scanned this many records between them. */
const listingDelay = maxStepCost;
const alreadyListed = -1;

/** No message after `found` and up to `upTo` matches, unless a lost one has been restored since. */
interface LastMatch {
  readonly upTo: number;
  readonly found: number;
  readonly restorations: number;
}

export class MessageSearch implements IndexedStore, StoreSearch {
  cost = 0;
  readonly stepView: MessageView = new MessageView();
  readonly #source: MessageSource;
  readonly #cached: MatchPositions = new MatchPositions();
  #cachedRestorations = 0;
  readonly #lastMatches: RecentResults<LastMatch> = new RecentResults();
  /**
   * For a filter whose matches are found before a walk of the subject tree ends, the cost to scan
   * before another walk begins.
   */
  readonly #walkDelays: WeakMap<SubjectFilter, number> = new WeakMap();
  /** For each reader's filter, the records that it has scanned in long gaps, or `alreadyListed`. */
  readonly #scannedGaps: WeakMap<SubjectFilter, number> = new WeakMap();
  readonly #view: MessageView = new MessageView();
  #counter: MatchCounter | null = null;
  #runningCounts: RunningCounts | null = null;

  constructor(source: MessageSource) {
    this.#source = source;
  }

  next(filter: SubjectFilter, from: number, into: MessageView, upTo: number = none): boolean {
    let found = this.#nearby(filter, from, upTo, into);
    if (found === 0) {
      found = atOnce(this.#seekBetween(filter, from, upTo));
      return found === none ? absent(into) : this.#source.describePresent(found, into);
    }
    return found !== none || absent(into);
  }

  nextNearby(filter: SubjectFilter, from: number, view: MessageView = this.#view): number {
    const before = this.cost;
    const found = this.#nearby(filter, from, none, view);
    const scanned = this.cost - before;
    const isAfterGap = scanned > minListedGap && found !== 0 && found !== none;
    // The caller's `seekNext` then lists the matches.
    return isAfterGap && this.#noteGap(filter, scanned) >= listingDelay ? 0 : found;
  }

  #noteGap(filter: SubjectFilter, records: number): number {
    const known = this.#scannedGaps.get(filter) ?? 0;
    const total = known === alreadyListed ? known : known + records;
    this.#scannedGaps.set(filter, total);
    return total;
  }

  firstNearby(filter: SubjectFilter, from: number, view: MessageView = this.#view): number {
    const { index } = this.#source;
    // The tree always has a bound for the very first match.
    const maxCost = from <= index.state.firstSequence ? 1 : probeCost;
    const found = this.#scanForwards(filter, from, none, maxCost, view);
    if (found > 0) {
      return found;
    }
    const bound = quickLowerBound(index, filter, -found);
    return Math.max(0, this.#scanForwards(filter, bound, none, 1, view));
  }

  *cacheMatches(filter: SubjectFilter, upTo: number, from = 1): Gradual<Disposable | null> {
    const { index } = this.#source;
    const { firstSequence, lastSequence } = index.state;
    if (filter.isAll || filter.literal !== null || this.#remoteAt(firstSequence) !== null) {
      return null;
    }
    const { unobservedChanges } = index;
    const isCold = this.#coldTest(this.stepView);
    const end = Math.min(upTo, lastSequence);
    const found = yield* sparseMatches(this.#source, filter, from, end, isCold);
    if (found === null || unobservedChanges !== index.unobservedChanges) {
      return null;
    }
    this.#positions.learn(filter.key, from, found);
    return { [Symbol.dispose]: () => this.#positions.forget(filter.key, found) };
  }

  seekNext(filter: SubjectFilter, from: number, upTo: number = none): Gradual<number> {
    const view = this.stepView;
    return upTo === none
      ? this.#seekToEnd(filter, from, view)
      : this.#seekOrList(filter, from, upTo, view);
  }

  /**
   * A reader that continues after a distant match, or after many shorter gaps, probably wants all
   * further matches, so they are listed once.
   */
  *#seekOrList(
    filter: SubjectFilter,
    from: number,
    upTo: number,
    view: MessageView,
  ): Gradual<number> {
    const isDue = (this.#scannedGaps.get(filter) ?? 0) >= listingDelay;
    if (isDue && this.#positions.next(filter.key, from) === 0) {
      // A match nearby needs no list, as when the reader looks for the same message again.
      const nearEnd = Math.min(upTo, from + minListedGap - 1);
      const near = yield* this.#seekBetween(filter, from, nearEnd, view);
      if (near !== none) {
        return near;
      }
      this.#scannedGaps.set(filter, alreadyListed);
      yield* this.cacheMatches(filter, upTo, from);
    }
    const found = yield* this.#seekBetween(filter, from, upTo, view);
    if (found !== none && found - from >= firstStepCost) {
      this.#noteGap(filter, listingDelay);
    }
    return found;
  }

  /**
   * A scan might never catch up with the publishers, so their matches are noted as they are stored.
   */
  *#seekToEnd(filter: SubjectFilter, from: number, view: MessageView): Gradual<number> {
    const { index } = this.#source;
    const end = index.state.lastSequence;
    const added = new SequenceSet();
    using _watch = this.watch(filter, (_subject, first, last, delta) =>
      delta > 0 ? added.addRange(first, last) : added.removeRange(first, last),
    );
    const found = yield* this.#seekOrList(filter, from, end, view);
    const later = added.nextPresent(Math.max(from, index.state.firstSequence));
    // The watch does not report a message that is lost.
    return found !== none || later < 0
      ? found
      : yield* this.#seekBetween(filter, later, none, view);
  }

  watch(filter: SubjectFilter, onChanged: OnChanged): Disposable {
    return this.#running.watch(filter, onChanged);
  }

  get #running(): RunningCounts {
    this.#runningCounts ??= new RunningCounts(this.#source, this.stepView);
    return this.#runningCounts;
  }

  *#seekBetween(
    filter: SubjectFilter,
    from: number,
    upTo: number,
    view: MessageView = this.#view,
  ): Gradual<number> {
    const { index } = this.#source;
    let { restorations } = index;
    let sequence = yield* this.#skipToSubject(filter, from, upTo, view);
    const cached = filter.isAll ? 0 : this.#positions.next(filter.key, from);
    if (cached > 0) {
      const found = this.#scanUntilCold(filter, cached, upTo, 1, view);
      if (found > 0) {
        return found;
      }
      sequence = Math.max(sequence, cached);
    }
    let bounding: Gradual<number> | null = null;
    const delay = this.#walkDelays.get(filter) ?? 0;
    for (let [cost, spent] = [firstStepCost, 0]; ; cost = Math.min(cost * 2, maxStepCost)) {
      if (restorations !== index.restorations) {
        [restorations, sequence, bounding] = [index.restorations, from, null];
      }
      bounding ??=
        spent < delay ? null : lowerBound(this.#source, filter, sequence, this.#coldTest(view));
      const bound: IteratorResult<undefined, number> | undefined = bounding?.next();
      if (bound?.done === true) {
        sequence = Math.max(sequence, bound.value);
        bounding = null;
      }
      const start = this.#skipObject(filter, sequence);
      sequence = this.#scanUntilCold(filter, start, upTo, cost, view);
      spent += cost;
      if (sequence > 0) {
        this.#walkDelays.set(filter, bounding === null ? delay : Math.min(spent, maxWalkDelay));
        return sequence;
      }
      sequence = -sequence;
      yield;
    }
  }

  *seekPrevious(
    filter: SubjectFilter,
    upTo: number,
    view: MessageView = this.stepView,
  ): Gradual<number> {
    const { index } = this.#source;
    const end = Math.min(upTo, index.state.lastSequence);
    let { restorations } = index;
    let sequence = this.#lastPossible(filter, end);
    let bounding: Gradual<number> | null = null;
    // The subject tree knows where the very last match is. For an earlier one, it often has no
    // useful bound.
    const firstCost = end === index.state.lastSequence ? probeCost : firstStepCost;
    for (let cost = firstCost; ; cost = Math.min(Math.max(cost * 2, firstStepCost), maxStepCost)) {
      if (restorations !== index.restorations) {
        [restorations, sequence, bounding] = [index.restorations, end, null];
      }
      try {
        sequence = this.#scanBackwards(filter, sequence, cost, view);
      } catch (failure) {
        sequence = -coldSequence(failure, view);
      }
      if (sequence >= 0) {
        if (cost > firstCost) {
          this.#lastMatches.set(filter, { upTo: end, found: sequence, restorations });
        }
        return sequence;
      }
      bounding ??= upperBound(index, filter, -sequence);
      const bound: IteratorResult<undefined, number> = bounding.next();
      sequence = bound.done === true ? Math.min(-sequence, bound.value) : -sequence;
      bounding = bound.done === true ? null : bounding;
      sequence = this.#skipObjectBackwards(filter, this.#lastPossible(filter, sequence));
      if (cost > probeCost || view.isCold) {
        yield;
      }
    }
  }

  *walkOrScan(
    walk: Gradual<void>,
    filter: SubjectFilter,
    visit: (message: MessageView) => boolean,
  ): Gradual<void> {
    const { index } = this.#source;
    const { lastSequence, messages } = index.state;
    const maxAdded = index.addedSubjects + (messages * averageRecordCost(index.state)) / nodeCost;
    while (index.addedSubjects <= maxAdded) {
      if (walk.next().done === true) {
        return;
      }
      yield;
    }
    const view = new MessageView();
    for (
      let [at, cost] = [index.nextPresent(1), 0];
      at <= lastSequence;
      at = index.nextPresent(at + 1)
    ) {
      if (this.#isWanted(filter, at, view) && !visit(view)) {
        return;
      }
      cost += recordCost(view);
      if (cost >= maxStepCost) {
        cost = 0;
        yield;
      }
    }
  }

  eachLast(filter: SubjectFilter, visit: (last: number) => void): Gradual<void> {
    return this.walkOrScan(this.#walkLasts(filter, visit), filter, (message) => {
      visit(this.#source.index.lastAt(message.bytes, message.subjectStart, message.subjectLength));
      return true;
    });
  }

  *#walkLasts(filter: SubjectFilter, visit: (last: number) => void): Gradual<void> {
    const { index } = this.#source;
    const position = new WalkPosition();
    index.eachLast(filter, position.allow(maxStepNodes), visit);
    while (!position.isComplete) {
      yield;
      index.eachLast(filter, position.allow(maxStepNodes), visit);
    }
  }

  count(filter: SubjectFilter, from: number): Gradual<number> {
    this.#counter ??= new MatchCounter(
      this.#source,
      this.#running,
      ({ key }, start, sequences) => this.#positions.learn(key, start, sequences),
      this.#coldTest(this.stepView),
    );
    return this.#counter.count(filter, from);
  }

  /**
   * Returns the literal subject's first sequence at or after `from`, or 0. It allocates only for a
   * long search in a long history.
   */
  nextOf(subject: TextBytes, from: number): number {
    const { index } = this.#source;
    const first = index.firstAbove(subject, 0);
    if (first === 0 || first >= from) {
      return first;
    }
    const last = index.lastAt(subject.bytes, subject.start, subject.length);
    let next = index.nextPresent(from);
    for (let left = singleSubjectScanLimit; left > 0 && next <= last; left--) {
      if (this.#hasSubject(next, subject)) {
        return next;
      }
      next = index.nextPresent(next + 1);
    }
    if (next > last) {
      return 0;
    }
    const isShort = index.messagesOf(subject) < maxHops;
    this.cost += isShort ? index.messagesOf(subject) : 0;
    const linked = isShort ? firstLinked(this.#source, subject, last, next, 2 * maxHops) : 0;
    if (linked > 0 && index.isPresent(linked)) {
      return linked;
    }
    const view = this.#view;
    const filter = new SubjectFilter([subject.text]);
    // A client may publish to a subject with a literal "*", which a filter takes for a pattern.
    while (this.next(filter, next, view)) {
      if (subject.equalsAt(view.bytes, view.subjectStart, view.subjectLength)) {
        return view.sequence;
      }
      next = view.sequence + 1;
    }
    return 0;
  }

  previous(filter: SubjectFilter, upTo: number, into: MessageView): boolean {
    const start = this.#lastPossible(filter, upTo);
    const nearby = this.#scanBackwards(filter, start, singleSubjectScanLimit, into);
    if (nearby >= 0) {
      return nearby > 0 || absent(into);
    }
    const found = atOnce(this.seekPrevious(filter, upTo, this.#view));
    return found === 0 ? absent(into) : this.#source.describePresent(found, into);
  }

  firstOf(subject: TextBytes, from: number, to: number): number {
    const { index } = this.#source;
    const hops = index.messagesOf(subject) - 1;
    const isShorter = hops < maxHops && hops * maxHops < to - from;
    // If the subjects lose their messages in turn, the stream's first message is the one wanted.
    const guesses = from <= index.state.firstSequence ? 1 : 0;
    // A long history is scanned only until following its links would have been cheaper.
    let untilLinks = isShorter ? guesses : Math.max(hops, maxHops) * linkCost;
    let left = singleSubjectScanLimit;
    for (let at = index.nextPresent(from); at <= to; at = index.nextPresent(at + 1)) {
      if (untilLinks-- === 0) {
        this.cost += hops;
        const linked = messageBefore(this.#source, subject, to, hops);
        if (linked > 0) {
          return linked;
        }
      }
      const remote = left-- === 0 ? this.#remoteAt(at) : null;
      if (remote !== null) {
        at = index.nextPresent(remote.nextMatch(index, matcherOf(subject), at, none));
      }
      if (at <= to && this.#hasSubject(at, subject)) {
        return at;
      }
    }
    return 0;
  }

  lastOf(subject: TextBytes, from: number, to: number): number {
    const { index } = this.#source;
    const lowest = Math.max(from, index.state.firstSequence);
    for (let at = index.previousPresent(to); at >= lowest; at = index.previousPresent(at - 1)) {
      const remote = this.#remoteAt(at);
      if (remote !== null) {
        return remote.previousMatch(index, matcherOf(subject), lowest, at);
      }
      if (this.#hasSubject(at, subject)) {
        return at;
      }
    }
    return 0;
  }

  /** A restored message is missing from the positions that were cached before. */
  get #positions(): MatchPositions {
    const { restorations } = this.#source.index;
    if (restorations !== this.#cachedRestorations) {
      this.#cachedRestorations = restorations;
      this.#cached.clear();
    }
    return this.#cached;
  }

  /** Like `nextNearby`. The view has the message that was found. */
  #nearby(filter: SubjectFilter, from: number, upTo: number, into: MessageView): number {
    const { index } = this.#source;
    const { literal } = filter;
    let start = from;
    if (literal !== null) {
      const first = this.#scanForwards(filter, from, upTo, 1, into);
      if (first > 0) {
        return first;
      }
      const linked = this.#source.nextLinked?.(literal, from) ?? -1;
      start = linked < 0 ? index.firstPossible(literal, -first) : linked || none;
    }
    start = filter.isAll ? start : Math.max(start, this.#positions.next(filter.key, start));
    return Math.max(0, this.#scanForwards(filter, start, upTo, firstStepCost, into));
  }

  /**
   * Returns the first match, Infinity if there is none, or the negated sequence to continue with
   * once `maxCost` is spent.
   */
  #scanForwards(
    filter: SubjectFilter,
    from: number,
    upTo: number,
    maxCost: number,
    into: MessageView,
  ): number {
    const { index } = this.#source;
    const last = Math.min(upTo, index.state.lastSequence);
    let sequence = from > last ? from : index.nextPresent(from);
    for (let cost = 0; sequence <= last; cost += recordCost(into)) {
      if (cost >= maxCost) {
        return -sequence;
      }
      if (this.#isWanted(filter, sequence, into)) {
        return sequence;
      }
      sequence = index.nextPresent(sequence + 1);
    }
    return none;
  }

  /**
   * Returns a function that tells whether a message's record is cold, and starts its load if so.
   */
  #coldTest(view: MessageView): (sequence: number) => boolean {
    return (sequence) =>
      view.coldMode !== "blocking" &&
      this.#remoteAt(sequence) === null &&
      this.#scanUntilCold(SubjectFilter.all, sequence, sequence, 1, view) < 0;
  }

  /** Like `#scanForwards`, but also stops at a record that is being loaded. */
  #scanUntilCold(
    filter: SubjectFilter,
    from: number,
    upTo: number,
    maxCost: number,
    into: MessageView,
  ): number {
    try {
      return this.#scanForwards(filter, from, upTo, maxCost, into);
    } catch (failure) {
      return -coldSequence(failure, into);
    }
  }

  /** Like `#scanForwards`, but returns 0 if there is no match. */
  #scanBackwards(filter: SubjectFilter, upTo: number, maxCost: number, into: MessageView): number {
    const { index } = this.#source;
    const { state } = index;
    let sequence = index.previousPresent(upTo);
    for (let cost = 0; sequence >= state.firstSequence; cost += recordCost(into)) {
      if (cost >= maxCost) {
        return -sequence;
      }
      if (this.#isWanted(filter, sequence, into)) {
        return sequence;
      }
      sequence = index.previousPresent(sequence - 1);
    }
    return 0;
  }

  /** Returns an upper bound for the last match, without a search. */
  #lastPossible(filter: SubjectFilter, upTo: number): number {
    const { index } = this.#source;
    const known = this.#lastMatches.get(filter);
    const isKnown = known?.restorations === index.restorations && upTo <= known.upTo;
    const possible = this.#positions.previous(
      filter.key,
      isKnown ? Math.min(upTo, known.found) : upTo,
    );
    // The index does not know a lost message's subject, and may still list it as the subject's
    // last.
    return filter.literal === null ? possible : Math.min(possible, index.lastOf(filter.literal));
  }

  /**
   * For a literal subject, returns its next position, after loading the positions from its back
   * links if that is worthwhile.
   */
  *#skipToSubject(
    { literal }: SubjectFilter,
    from: number,
    upTo: number,
    view: MessageView,
  ): Gradual<number> {
    const { index } = this.#source;
    if (literal === null || this.#remoteAt(from) !== null) {
      return from;
    }
    const known = this.#positions.next(literal, from);
    const key = new TextBytes().set(literal);
    const [last, messages] = [index.lastOf(literal), index.messagesOf(key)];
    const isWorthIt =
      last >= from &&
      messages * hopCost < upTo - from &&
      this.#positions.isWorthIt(messages, (last - from) / messages);
    if (known > 0 || !isWorthIt) {
      return Math.max(from, known);
    }
    const { restorations } = index;
    const ring = new PositionRing();
    const add = (sequence: number): void => ring.add(sequence);
    const isCold = this.#coldTest(view);
    const isComplete = yield* followChain(this.#source, key, last, from, messages, add, isCold);
    return isComplete && restorations === index.restorations
      ? Math.max(from, this.#positions.learn(literal, from, ring.sequences))
      : from;
  }

  /**
   * If the sequence is remote, skips to the next match in its object, or else to the end of that.
   */
  #skipObject(filter: SubjectFilter, from: number): number {
    const { index } = this.#source;
    const start = index.nextPresent(from);
    const remote = this.#remoteAt(start);
    const object = remote?.objectFrom(start) ?? null;
    return remote === null || object === null
      ? from
      : remote.nextMatch(index, filter, start, object.lastSequence + 1);
  }

  #skipObjectBackwards(filter: SubjectFilter, upTo: number): number {
    const remote = this.#remoteAt(upTo);
    const first = remote?.objectFrom(upTo)?.firstSequence ?? none;
    return remote === null || first > upTo
      ? upTo
      : remote.previousMatch(this.#source.index, filter, first, upTo) || first - 1;
  }

  /** Returns null if the sequence is local. */
  #remoteAt(sequence: number): RemoteSearch | null {
    const remote = this.#source.remote ?? null;
    return remote !== null && sequence < remote.firstLocalSequence ? remote : null;
  }

  #isWanted(filter: SubjectFilter, sequence: number, into: MessageView): boolean {
    this.cost++;
    return (
      this.#source.describePresent(sequence, into) &&
      filter.matchesAt(into.bytes, into.subjectStart, into.subjectLength)
    );
  }

  #hasSubject(sequence: number, subject: TextBytes): boolean {
    const view = this.#view;
    this.cost++;
    return (
      this.#source.describePresent(sequence, view) &&
      subject.equalsAt(view.bytes, view.subjectStart, view.subjectLength)
    );
  }
}

function absent(view: MessageView): false {
  view.sequence = 0;
  return false;
}

/** Unlike a filter, the matcher takes wildcard characters literally. */
function matcherOf(subject: TextBytes): SubjectMatcher {
  return { matchesAt: (bytes, start, length) => subject.equalsAt(bytes, start, length) };
}
