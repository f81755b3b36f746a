// Searches a store's messages by subject and time, using the index and a source that reads single messages. It holds no messages.

import type { MessageIndex } from "./message-index.ts";
import type { MessageView } from "./message-view.ts";
import type { SubjectFilter } from "./subject-filter.ts";
import { SubjectPositions } from "./subject-positions.ts";

export interface MessageSource {
  /** Fills the view with a message that is in the index. Returns false if it is unreadable, which removes it from the index. */
  readPresent(sequence: number, into: MessageView): boolean;
  /**
   * Finds a subject's first message at or after `from` by following at most `max` back links from `last`. Returns 0 if that
   * fails.
   */
  firstFrom(subject: string, last: number, from: number, max: number): number;
  /** Like `firstFrom`, but returns the subject's first sequences from `from` on in ascending order, or null if that fails. */
  positionsFrom(subject: string, last: number, from: number, max: number): Float64Array | null;
}

/** The number of messages that are scanned before the index is used to skip ahead. It doubles each time, up to `maxScanLimit`. */
const scanLimit = 64;
const maxScanLimit = 4096;
/** The lower scan limit for a literal subject, whose next message can be located directly. */
const singleSubjectScanLimit = 16;
/** The extra steps allowed for removed messages when following a subject's back links. */
const maxRemoved = 64;
/** Limits on the subjects and back links that are followed to skip non-matching messages. */
const maxSubjects = 64;
const maxSteps = 512;

export class MessageSearch {
  readonly #index: MessageIndex;
  readonly #source: MessageSource;
  readonly #places: SubjectPositions = new SubjectPositions();

  constructor(index: MessageIndex, source: MessageSource) {
    this.#index = index;
    this.#source = source;
  }

  next(filter: SubjectFilter, from: number, into: MessageView): boolean {
    const index = this.#index;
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
    const index = this.#index;
    const { state } = index;
    let sequence = index.previousPresent(upTo);
    if (filter.literal !== null) {
      // The index does not know a lost message's subject, and may still list it as the subject's last.
      sequence = index.previousPresent(Math.min(sequence, index.lastOf(filter.literal)));
    }
    for (let left = scanLimit; sequence >= state.firstSequence && state.messages > 0; left--) {
      if (left === 0) {
        left = scanLimit;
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
  sequenceAt(timeMicros: number, view: MessageView): number {
    const index = this.#index;
    const { state } = index;
    let low = state.firstSequence;
    let high = state.lastSequence + 1;
    while (low < high) {
      const middle = low + Math.floor((high - low) / 2);
      const sequence = index.nextPresent(middle);
      const isOlder =
        sequence <= state.lastSequence &&
        this.#source.readPresent(sequence, view) &&
        view.timeMicros < timeMicros;
      if (isOlder) {
        low = sequence + 1;
      } else {
        high = middle;
      }
    }
    return Math.min(index.nextPresent(low), state.lastSequence + 1);
  }

  countOf(filter: SubjectFilter, from: number, to: number, view: MessageView): number {
    const index = this.#index;
    let count = 0;
    for (let at = index.nextPresent(from); at <= to; at = index.nextPresent(at + 1)) {
      if (this.#isWanted(filter, at, view)) {
        count++;
      }
    }
    return count;
  }

  firstOf(subject: string, from: number, to: number, view: MessageView): number {
    const index = this.#index;
    for (let at = index.nextPresent(from); at <= to; at = index.nextPresent(at + 1)) {
      if (this.#hasSubject(at, subject, view)) {
        return at;
      }
    }
    return 0;
  }

  lastOf(subject: string, from: number, to: number, view: MessageView): number {
    const index = this.#index;
    const lowest = Math.max(from, index.state.firstSequence);
    for (let at = index.previousPresent(to); at >= lowest; at = index.previousPresent(at - 1)) {
      if (this.#hasSubject(at, subject, view)) {
        return at;
      }
    }
    return 0;
  }

  /** Returns where to start searching for a literal subject, using its bounds in the index and any cached positions. */
  #startOf(filter: SubjectFilter, subject: string, from: number): number {
    const possible = this.#index.firstPossible(filter, from);
    if (possible === 0) {
      return this.#index.state.lastSequence + 1;
    }
    return Math.max(possible, this.#places.next(subject, possible));
  }

  /** Returns a lower bound for the next matching message, or 0 if there is none. */
  #firstPossible(filter: SubjectFilter, from: number): number {
    const possible = this.#index.firstPossible(filter, from);
    if (possible !== from) {
      return possible;
    }
    const { literal } = filter;
    return literal === null
      ? this.#nextOfFew(filter, from)
      : Math.max(from, this.#placeFrom(filter, literal, from));
  }

  /** Returns the subject's next cached position, loading the positions if that is worthwhile. Returns 0 if it is unknown. */
  #placeFrom(filter: SubjectFilter, subject: string, from: number): number {
    const index = this.#index;
    const known = this.#places.next(subject, from);
    if (known > 0) {
      return known;
    }
    const last = index.lastPossible(filter, index.state.lastSequence);
    const messages = index.messagesOf(subject);
    if (!this.#places.isWorthIt(messages, (last - from) / messages)) {
      return 0;
    }
    const places = this.#source.positionsFrom(subject, last, from, messages * 2 + maxRemoved);
    return places === null ? 0 : this.#places.learn(subject, from, places);
  }

  /** Finds the next match through back links if few matching messages remain. Otherwise returns `from`. */
  #nextOfFew(filter: SubjectFilter, from: number): number {
    let lowest = Number.MAX_SAFE_INTEGER;
    let subjects = maxSubjects;
    let steps = maxSteps;
    this.#index.eachSubject(filter, (subject, { messages, first, last }) => {
      subjects--;
      if (last < from) {
        return subjects > 0;
      }
      steps -= messages;
      const isPossible = subjects > 0 && steps > 0;
      const next =
        first >= from ? first : isPossible ? this.#next(subject, last, from, messages) : 0;
      lowest = next === 0 ? from : Math.min(lowest, next);
      return isPossible && next > 0;
    });
    return subjects > 0 && steps > 0 && lowest < Number.MAX_SAFE_INTEGER ? lowest : from;
  }

  #next(subject: string, last: number, from: number, max: number): number {
    return this.#source.firstFrom(subject, last, from, max + 1);
  }

  #isWanted(filter: SubjectFilter, sequence: number, into: MessageView): boolean {
    return (
      this.#source.readPresent(sequence, into) &&
      filter.matchesAt(into.bytes, into.subjectStart, into.subjectLength)
    );
  }

  #hasSubject(sequence: number, subject: string, view: MessageView): boolean {
    return (
      this.#source.readPresent(sequence, view) &&
      view.subjectLength === subject.length &&
      view.subject === subject
    );
  }
}
