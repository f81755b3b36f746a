// Searches a store's messages by subject and time, using the index and a source that reads single messages. It holds no messages.

import { type IndexedStore, type MessageIndex, maxRemoved } from "./message-index.ts";
import { MessageView } from "./message-view.ts";
import { type ChainSource, messageBefore, walkChain } from "./subject-chains.ts";
import type { SubjectFilter } from "./subject-filter.ts";
import { PositionRing, SubjectPositions } from "./subject-positions.ts";

export interface MessageSource extends ChainSource {
  readonly index: MessageIndex;
  /** Fills the view with a message that is in the index. Returns false if it is damaged, which removes it from the index. */
  readPresent(sequence: number, into: MessageView): boolean;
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

export class MessageSearch implements IndexedStore {
  readonly #source: MessageSource;
  readonly #backScanLimit: number;
  readonly #positions: SubjectPositions = new SubjectPositions();
  readonly #view: MessageView = new MessageView();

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

  /** Returns the first sequence stored at or after `timeMicros`, or `lastSequence` + 1 if there is none. */
  sequenceAt(timeMicros: number): number {
    const { index } = this.#source;
    const { state } = index;
    let low = state.firstSequence;
    let high = state.lastSequence + 1;
    while (low < high) {
      const middle = low + Math.floor((high - low) / 2);
      const sequence = index.nextPresent(middle);
      const isOlder =
        sequence <= state.lastSequence &&
        this.#source.readPresent(sequence, this.#view) &&
        this.#view.timeMicros < timeMicros;
      if (isOlder) {
        low = sequence + 1;
      } else {
        high = middle;
      }
    }
    return Math.min(index.nextPresent(low), state.lastSequence + 1);
  }

  countOf(filter: SubjectFilter, from: number, to: number): number {
    const { index } = this.#source;
    let count = 0;
    for (let at = index.nextPresent(from); at <= to; at = index.nextPresent(at + 1)) {
      if (this.#isWanted(filter, at, this.#view)) {
        count++;
      }
    }
    return count;
  }

  countFrom(subject: string, last: number, from: number, max: number): number {
    let count = 0;
    return walkChain(this.#source, subject, last, from, max, () => count++) ? count : -1;
  }

  firstOf(subject: string, from: number, to: number): number {
    const { index } = this.#source;
    const hops = index.messagesOf(subject) - 1;
    const isShorter = hops < maxHops && hops * maxHops < to - from;
    const linked = isShorter ? messageBefore(this.#source, subject, to, hops) : 0;
    if (linked > 0) {
      return linked;
    }
    for (let at = index.nextPresent(from); at <= to; at = index.nextPresent(at + 1)) {
      if (this.#hasSubject(at, subject)) {
        return at;
      }
    }
    return 0;
  }

  lastOf(subject: string, from: number, to: number): number {
    const { index } = this.#source;
    const lowest = Math.max(from, index.state.firstSequence);
    for (let at = index.previousPresent(to); at >= lowest; at = index.previousPresent(at - 1)) {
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
    const possible = this.#source.index.firstPossible(filter, from);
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
    const messages = index.messagesOf(subject);
    if (!this.#positions.isWorthIt(messages, (last - from) / messages)) {
      return 0;
    }
    const ring = new PositionRing();
    const add = (sequence: number): void => ring.add(sequence);
    const isComplete = walkChain(this.#source, subject, last, from, messages * 2 + maxRemoved, add);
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
            ? this.#firstLinked(subject, last, from, messages + 1)
            : 0;
      lowest = next === 0 ? from : Math.min(lowest, next);
      return isPossible && next > 0;
    });
    return subjects > 0 && steps > 0 && lowest < Number.MAX_SAFE_INTEGER ? lowest : from;
  }

  /** Returns the subject's first message at or after `from`, or 0 if the chain from `last` is broken or longer than `max`. */
  #firstLinked(subject: string, last: number, from: number, max: number): number {
    let first = last;
    const visit = (sequence: number): void => {
      first = sequence;
    };
    return walkChain(this.#source, subject, last, from, max, visit) ? first : 0;
  }

  #isWanted(filter: SubjectFilter, sequence: number, into: MessageView): boolean {
    return (
      this.#source.readPresent(sequence, into) &&
      filter.matchesAt(into.bytes, into.subjectStart, into.subjectLength)
    );
  }

  #hasSubject(sequence: number, subject: string): boolean {
    const view = this.#view;
    return (
      this.#source.readPresent(sequence, view) &&
      view.subjectLength === subject.length &&
      view.subject === subject
    );
  }
}
