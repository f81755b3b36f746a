// Searches a store's messages by subject, using the index and a source that reads single messages. It holds no messages.

import { TextBytes } from "../../base/text-bytes.ts";
import { hopCost, type IndexedStore, type MessageIndex, maxRemoved } from "./message-index.ts";
import { MessageView } from "./message-view.ts";
import { type ChainSource, firstLinked, messageBefore, walkChain } from "./subject-chains.ts";
import { SubjectFilter } from "./subject-filter.ts";

export type SubjectMatcher = Pick<SubjectFilter, "matchesAt">;

/** Searches the present messages below `firstLocalSequence`, and skips whole objects by their totals per subject. */
export interface RemoteSearch {
  readonly firstLocalSequence: number;
  /** Returns the first match at or after `from`, or `firstLocalSequence` if there is none. */
  nextMatch(index: MessageIndex, matcher: SubjectMatcher, from: number): number;
  /** Returns the last match at or before `upTo`, or 0. Objects that end before `from` are not searched. */
  previousMatch(index: MessageIndex, matcher: SubjectMatcher, from: number, upTo: number): number;
  countMatches(index: MessageIndex, matcher: SubjectMatcher, from: number, to: number): number;
}

export interface MessageSource extends ChainSource {
  readonly index: MessageIndex;
  /** Null or absent unless the store has a tier. */
  readonly remote?: RemoteSearch | null;
  /** Fills the view with a present message's metadata. Returns false if it is damaged, which removes it from the index. */
  describePresent(sequence: number, into: MessageView): boolean;
}

/** The number of messages that are scanned before the index is used to skip ahead. It doubles each time, up to `maxScanLimit`. */
const scanLimit = 64;
const maxScanLimit = 4096;
/** The lower scan limit for a literal subject, whose next message can be located directly. */
const singleSubjectScanLimit = 16;
/** Limits the back links that are followed to find a subject's first message. With more messages, the store is scanned instead. */
const maxHops = 256;
/** Limits on the subjects and back links that are followed to skip non-matching messages. */
const maxSubjects = 64;
const maxSteps = 512;

/** The number of sequences cached per subject. The lowest ones are kept. */
export const maxPositions = 1024;
/** The number of subjects whose sequences are cached. */
const maxCachedSubjects = 256;

/** The cached sequences of one subject. */
interface Known {
  /** `sequences` lists every message that the subject had from this sequence up to the list's last element. */
  readonly from: number;
  /** The sequences, in ascending order. */
  readonly sequences: Float64Array;
}

const nothing: Float64Array = new Float64Array(0);

export class MessageSearch implements IndexedStore {
  readonly #source: MessageSource;
  readonly #backScanLimit: number;
  readonly #positions: SubjectPositions = new SubjectPositions();
  readonly #view: MessageView = new MessageView();
  readonly #key: TextBytes = new TextBytes();

  /** `backScanLimit` is the number of messages that a backward search scans before it uses the index to skip some. */
  constructor(source: MessageSource, backScanLimit: number = scanLimit) {
    this.#source = source;
    this.#backScanLimit = backScanLimit;
  }

  next(filter: SubjectFilter, from: number, into: MessageView): boolean {
    const { index } = this.#source;
    const { state } = index;
    let sequence = index.nextPresent(from);
    const { literal } = filter;
    if (literal !== null && sequence <= state.lastSequence) {
      if (this.#isWanted(filter, sequence, into)) {
        return true;
      }
      sequence = index.nextPresent(this.#startOf(filter, literal, sequence + 1));
    }
    let stretch = literal === null ? scanLimit : singleSubjectScanLimit;
    for (let left = stretch; sequence <= state.lastSequence; left--) {
      if (left === 0) {
        const possible = this.#firstPossible(filter, sequence);
        if (possible === 0) {
          break;
        }
        sequence = index.nextPresent(possible);
        if (sequence > state.lastSequence) {
          break;
        }
        stretch = Math.min(stretch * 2, maxScanLimit);
        left = stretch;
      }
      if (this.#isWanted(filter, sequence, into)) {
        return true;
      }
      sequence = index.nextPresent(sequence + 1);
    }
    into.sequence = 0;
    return false;
  }

  /** Returns the literal subject's first sequence at or after `from`, or 0. It allocates only for a long search in a long history. */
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
    const { index } = this.#source;
    const { state } = index;
    let sequence = index.previousPresent(upTo);
    if (filter.literal !== null) {
      // The index does not know a lost message's subject, and may still list it as the subject's last.
      sequence = index.previousPresent(Math.min(sequence, index.lastOf(filter.literal)));
    }
    let left = this.#backScanLimit;
    for (; sequence >= state.firstSequence && state.messages > 0; left--) {
      if (left === 0) {
        left = this.#backScanLimit;
        sequence = index.previousPresent(index.lastPossible(filter, sequence));
        sequence = this.#remoteAt(sequence)?.previousMatch(index, filter, 0, sequence) ?? sequence;
        if (sequence < state.firstSequence) {
          break;
        }
      }
      if (this.#isWanted(filter, sequence, into)) {
        return true;
      }
      sequence = index.previousPresent(sequence - 1);
    }
    into.sequence = 0;
    return false;
  }

  countOf(filter: SubjectFilter, from: number, to: number): number {
    const { index } = this.#source;
    const remote = this.#remoteAt(from);
    const firstLocal = remote?.firstLocalSequence ?? from;
    let count = remote?.countMatches(index, filter, from, Math.min(to, firstLocal - 1)) ?? 0;
    for (let at = index.nextPresent(firstLocal); at <= to; at = index.nextPresent(at + 1)) {
      if (this.#isWanted(filter, at, this.#view)) {
        count++;
      }
    }
    return count;
  }

  countFrom(subject: TextBytes, last: number, from: number, max: number): number {
    let count = 0;
    return walkChain(this.#source, subject, last, from, max, () => count++) ? count : -1;
  }

  firstOf(subject: TextBytes, from: number, to: number): number {
    const { index } = this.#source;
    const hops = index.messagesOf(subject) - 1;
    const isShorter = hops < maxHops && hops * maxHops < to - from;
    const linked = isShorter ? messageBefore(this.#source, subject, to, hops) : 0;
    if (linked > 0) {
      return linked;
    }
    let left = singleSubjectScanLimit;
    for (let at = index.nextPresent(from); at <= to; at = index.nextPresent(at + 1)) {
      const remote = left-- === 0 ? this.#remoteAt(at) : null;
      if (remote !== null) {
        at = index.nextPresent(remote.nextMatch(index, matcherOf(subject), at));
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

  /** Returns where to start searching for a literal subject, using its bounds in the index and any cached positions. */
  #startOf(filter: SubjectFilter, subject: string, from: number): number {
    const possible = this.#source.index.firstPossible(filter, from);
    if (possible === 0) {
      return this.#source.index.state.lastSequence + 1;
    }
    return Math.max(possible, this.#positions.next(subject, possible));
  }

  /** Returns a lower bound for the next matching message, or 0 if there is none. */
  #firstPossible(filter: SubjectFilter, from: number): number {
    const { index } = this.#source;
    const possible = index.firstPossible(filter, from);
    const remote = possible === 0 ? null : this.#remoteAt(possible);
    if (remote !== null) {
      return remote.nextMatch(index, filter, possible);
    }
    if (possible !== from) {
      return possible;
    }
    const { literal } = filter;
    return literal === null
      ? this.#nextOfFew(filter, from)
      : Math.max(from, this.#positionFrom(filter, literal, from));
  }

  /** Returns the subject's next cached position, loading the positions if that is worthwhile. Returns 0 if it is unknown. */
  #positionFrom(filter: SubjectFilter, subject: string, from: number): number {
    const { index } = this.#source;
    const known = this.#positions.next(subject, from);
    if (known > 0) {
      return known;
    }
    const last = index.lastPossible(filter, index.state.lastSequence);
    const key = this.#key.set(subject);
    const messages = index.messagesOf(key);
    if (!this.#positions.isWorthIt(messages, (last - from) / messages)) {
      return 0;
    }
    const ring = new PositionRing();
    const add = (sequence: number): void => ring.add(sequence);
    const isComplete = walkChain(this.#source, key, last, from, messages * 2 + maxRemoved, add);
    return isComplete ? this.#positions.learn(subject, from, ring.sequences) : 0;
  }

  /** Finds the next match through back links if few matching messages remain. Otherwise returns `from`. */
  #nextOfFew(filter: SubjectFilter, from: number): number {
    let lowest = Number.MAX_SAFE_INTEGER;
    let subjects = maxSubjects;
    let steps = maxSteps;
    this.#source.index.eachSubject(filter, (subject, { messages, first, last }) => {
      subjects--;
      if (last < from) {
        return subjects > 0;
      }
      steps -= messages;
      const isPossible = subjects > 0 && steps > 0;
      const next =
        first >= from
          ? first
          : isPossible
            ? firstLinked(this.#source, this.#key.set(subject), last, from, messages + 1)
            : 0;
      lowest = next === 0 ? from : Math.min(lowest, next);
      return isPossible && next > 0;
    });
    return subjects > 0 && steps > 0 && lowest < Number.MAX_SAFE_INTEGER ? lowest : from;
  }

  /** Returns null if the sequence is local. */
  #remoteAt(sequence: number): RemoteSearch | null {
    const remote = this.#source.remote ?? null;
    return remote !== null && sequence < remote.firstLocalSequence ? remote : null;
  }

  #isWanted(filter: SubjectFilter, sequence: number, into: MessageView): boolean {
    return (
      this.#source.describePresent(sequence, into) &&
      filter.matchesAt(into.bytes, into.subjectStart, into.subjectLength)
    );
  }

  #hasSubject(sequence: number, subject: TextBytes): boolean {
    const view = this.#view;
    return (
      this.#source.describePresent(sequence, view) &&
      subject.equalsAt(view.bytes, view.subjectStart, view.subjectLength)
    );
  }
}

/** Unlike a filter, the matcher takes wildcard characters literally. */
function matcherOf(subject: TextBytes): SubjectMatcher {
  return { matchesAt: (bytes, start, length) => subject.equalsAt(bytes, start, length) };
}

/**
 * Caches the next sequences of a subject, for readers that want a few messages from a large stream. They are found once by
 * following the subject's back links, and kept for a bounded number of subjects. The caller must check for messages that were
 * removed since.
 */
export class SubjectPositions {
  /** Null until first used, because most streams never need it. */
  #known: Map<string, Known> | null = null;

  /** Returns the subject's first cached sequence at or after `from`, or 0 if the cache does not cover `from`. */
  next(subject: string, from: number): number {
    const known = this.#known?.get(subject);
    if (known === undefined || from < known.from) {
      return 0;
    }
    const { sequences } = known;
    let low = 0;
    let high = sequences.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((sequences[middle] ?? 0) < from) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return sequences[low] ?? 0;
  }

  /**
   * Whether following all `messages` back links of a subject is cheaper than scanning, if its messages are `gap` sequences apart.
   */
  isWorthIt(messages: number, gap: number): boolean {
    return messages <= maxPositions || (messages / maxPositions) * hopCost < gap;
  }

  /** Caches a subject's sequences and returns the first one. */
  learn(subject: string, from: number, sequences: Float64Array): number {
    this.#known ??= new Map();
    this.#known.delete(subject);
    const [oldest] = this.#known.keys();
    if (oldest !== undefined && this.#known.size >= maxCachedSubjects) {
      this.#known.delete(oldest);
    }
    this.#known.set(subject, { from, sequences });
    return sequences[0] ?? 0;
  }
}

/** Collects sequences in descending order, and keeps the lowest `maxPositions` of them. */
export class PositionRing {
  #ring: Float64Array = nothing;
  #count = 0;

  add(sequence: number): void {
    if (this.#count === this.#ring.length && this.#count < maxPositions) {
      const longer = new Float64Array(Math.max(16, this.#count * 2));
      longer.set(this.#ring);
      this.#ring = longer;
    }
    this.#ring[this.#count % this.#ring.length] = sequence;
    this.#count++;
  }

  /** The kept sequences, in ascending order. */
  get sequences(): Float64Array {
    const { length } = this.#ring;
    const sequences = new Float64Array(Math.min(this.#count, length));
    for (let at = 0; at < sequences.length; at++) {
      sequences[at] = this.#ring[(this.#count - 1 - at) % length] ?? 0;
    }
    return sequences;
  }
}
