// Remembers which messages the stream's leader has decided to remove for max_age, max_msgs or
// max_bytes, so that consumers learn the cause when the removal is applied. The log does not record
// causes, so a follower knows none, and only the server that decided a removal can count it.

import { clearList, countBelow } from "../../../base/lists.ts";
import type { MessageStore } from "../../store/message-store.ts";

export const limitNames = ["max_age", "max_msgs", "max_bytes"] as const;
export type LimitName = (typeof limitNames)[number];

/** Indexes of `limitNames`. A number is cheaper than a name for counting each removal. */
export const streamLimit = { maxAge: 0, maxMessages: 1, maxBytes: 2 } as const;
export type StreamLimit = (typeof streamLimit)[keyof typeof streamLimit];

export class LimitRemovals {
  readonly #store: MessageStore;
  /** The newest range of sequences that were evicted for size. Most publishes only extend it. */
  #first = 0;
  #last = 0;
  /** Null if there is no such range. */
  #limit: StreamLimit | null = null;
  /**
   * The earlier ranges, in ascending order. Applied ones are dropped, so their number is bounded by
   * the entries in flight.
   */
  readonly #firsts: number[] = [];
  readonly #lasts: number[] = [];
  readonly #limits: StreamLimit[] = [];
  /** The messages that expiry has found individually in one step, and the protected ones. */
  readonly #aged: Set<number> = new Set();
  /** The end of the last range that expiry has removed as a whole. */
  #agedBelow = 0;

  constructor(store: MessageStore) {
    this.#store = store;
  }

  /** Call this before the stream's oldest messages, up to `last`, are evicted. */
  willEvict(sequence: number, limit: StreamLimit, last: number = sequence): void {
    if (sequence !== this.#last + 1 || limit !== this.#limit) {
      this.#endRange(sequence);
      this.#first = sequence;
      this.#limit = limit;
    }
    this.#last = last;
  }

  #endRange(next: number): void {
    const { firstSequence } = this.#store.state;
    // An eviction that failed to read its message is repeated with the same sequence.
    if (this.#limit === null || this.#last < firstSequence || next <= this.#last) {
      this.#clearRanges();
      return;
    }
    const lasts = this.#lasts;
    const applied = countBelow(lasts, firstSequence);
    if (applied > 0 && 2 * applied >= lasts.length) {
      this.#firsts.splice(0, applied);
      lasts.splice(0, applied);
      this.#limits.splice(0, applied);
    }
    this.#firsts.push(this.#first);
    lasts.push(this.#last);
    this.#limits.push(this.#limit);
  }

  #clearRanges(): void {
    this.#limit = null;
    clearList(this.#firsts);
    clearList(this.#lasts);
    clearList(this.#limits);
  }

  /** The message has reached max_age. It may be removed by itself, or by a delete marker. */
  willExpire(sequence: number): void {
    this.#aged.add(sequence);
  }

  /** All messages below this sequence have reached max_age. */
  willExpireBelow(sequence: number): void {
    this.#agedBelow = sequence;
  }

  /** Call this before each step of expiry. */
  forgetExpired(): void {
    for (const sequence of this.#aged) {
      if (!this.#store.isPresent(sequence)) {
        this.#aged.delete(sequence);
      }
    }
  }

  /** The entries in flight were abandoned, so another leader decides about their messages. */
  clear(): void {
    this.#clearRanges();
    this.#aged.clear();
    this.#agedBelow = 0;
  }

  /** Returns the limit for which this single message is removed, or null for any other cause. */
  limitOf(sequence: number): StreamLimit | null {
    if (this.#limit !== null && sequence >= this.#first && sequence <= this.#last) {
      return this.#limit;
    }
    const at = this.#lasts.length === 0 ? 0 : countBelow(this.#lasts, sequence);
    if (at < this.#firsts.length && (this.#firsts[at] ?? 0) <= sequence) {
      return this.#limits[at] ?? null;
    }
    return this.#aged.size > 0 && this.#aged.has(sequence) ? streamLimit.maxAge : null;
  }

  /** Like `limitOf`, for a bulk removal of the messages below this sequence. */
  limitBelow(below: number, isEviction: boolean): StreamLimit | null {
    if (isEviction) {
      return this.limitOf(below - 1);
    }
    return below <= this.#agedBelow ? streamLimit.maxAge : null;
  }
}
