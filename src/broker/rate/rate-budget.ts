// Implements one rate limit: a token bucket for messages, one for bytes, and the queue of the
// connections that wait for them. The queue is fair: the connection that has used the least since
// the budget became scarce goes first (start-time fair queueing).

import type { JobQueue } from "../../base/scheduler.ts";
import { millisPerSecond } from "../../base/time-units.ts";
import { Timer } from "../../base/timer.ts";
import { sameValue } from "../../config/diff/same-value.ts";
import type { RateLimit, RateScope } from "../../config/options/rate-limit-options.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";

/**
 * The shortest wait. At a high rate, a throttled connection publishes this much time's worth of
 * messages at once.
 */
export const minThrottleMillis = 2;
/**
 * How long a bucket may overfill while connections wait for it, so that a late timer or a small
 * burst does not lower the rate.
 */
export const maxLateMillis = 100;
/**
 * The time's worth of the budget that all waiting connections together get before the first one has
 * another turn.
 */
const roundMillis = 50;
/**
 * The free acknowledgements and pulls that no delivery accounts for. It is the default of
 * `max_ack_pending`.
 */
export const maxReserveMessages = 1000;
const reservePerSecond = 50;

export interface RateBudgetDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  /** Spreads the resumed connections over turns. */
  readonly publishing: JobQueue;
}

/** One connection's use of one budget. */
export interface Share {
  readonly budget: RateBudget;
  /**
   * The virtual time up to which the connection has been served, in milliseconds' worth of the
   * budget.
   */
  servedUntil: number;
  /** The size of the message that the connection is waiting to publish. */
  wantedBytes: number;
  /**
   * Whether it was placed before waiting connections because it had been idle, and has not been
   * charged since.
   */
  isOvertaking: boolean;
  /** Called when it is the connection's turn. It has then left the queue. */
  onTurn(): void;
}

class TokenBucket {
  /** 0 is unlimited. */
  #perMilli = 0;
  #burst = 0;
  /** Negative after a message that is larger than the burst. */
  #tokens = 0;

  setRate(perSecond: number, burst: number): void {
    this.#tokens = this.#perMilli === 0 ? burst : Math.min(this.#tokens, burst);
    this.#perMilli = perSecond / millisPerSecond;
    this.#burst = burst;
  }

  refill(millis: number, extraMillis: number): void {
    const capacity = this.#burst + extraMillis * this.#perMilli;
    this.#tokens = Math.min(this.#tokens + millis * this.#perMilli, capacity);
  }

  /** An amount above the burst needs only a full bucket. */
  millisUntil(amount: number): number {
    // The tolerance absorbs rounding errors, which would otherwise cost another wait.
    const missing = Math.min(amount, this.#burst) - this.#tokens - 1e-6;
    return missing > 0 ? this.millisOf(missing) : 0;
  }

  /** The time that it takes to earn this amount. */
  millisOf(amount: number): number {
    return this.#perMilli === 0 ? 0 : amount / this.#perMilli;
  }

  /** The available amount, but at most what is earned in `maxMillis`. */
  available(maxMillis: number): number {
    return this.#perMilli === 0
      ? Number.POSITIVE_INFINITY
      : Math.floor(Math.min(this.#tokens, maxMillis * this.#perMilli));
  }

  take(amount: number): void {
    this.#tokens -= this.#perMilli === 0 ? 0 : amount;
  }
}

export class RateBudget {
  readonly scope: RateScope;
  readonly #deps: RateBudgetDeps;
  readonly #messages: TokenBucket = new TokenBucket();
  readonly #bytes: TokenBucket = new TokenBucket();
  readonly #reserve: TokenBucket = new TokenBucket();
  /** Sorted by `servedUntil`, except that `#promoted` is first. */
  readonly #queue: Share[] = [];
  /** The connections in `#queue`, oldest first. */
  readonly #arrivals: Set<Share> = new Set();
  /**
   * What overtaking connections have used since the last promotion, in milliseconds' worth of the
   * budget.
   */
  #overtakenMillis = 0;
  /** The first in the queue, if it cannot be overtaken. */
  #promoted: Share | null = null;
  /** The connection that has just left the queue for its turn, until it is admitted. */
  #resumed: Share | null = null;
  #limit: RateLimit | null = null;
  #refilledMillis: number;
  #lastWaitMillis: number = Number.NEGATIVE_INFINITY;
  /**
   * The virtual time at which the latest turn began. A connection saves up no credit from before
   * it.
   */
  #virtualMillis = 0;
  readonly #timer = new Timer();
  #isServing = false;

  constructor(deps: RateBudgetDeps, scope: RateScope) {
    this.#deps = deps;
    this.scope = scope;
    this.#reserve.setRate(reservePerSecond, maxReserveMessages);
    this.#refilledMillis = deps.clock.monotonicMillis();
  }

  /** Changes the rates without refilling the buckets. */
  setLimit(limit: RateLimit): void {
    if (sameValue(limit, this.#limit)) {
      return;
    }
    this.#refill();
    this.#limit = limit;
    this.#messages.setRate(limit.messagesPerSecond, limit.messageBurst);
    this.#bytes.setRate(limit.bytesPerSecond, limit.byteBurst);
    // Leads that were measured at the former rates no longer count.
    this.#virtualMillis = this.#queue.at(-1)?.servedUntil ?? this.#virtualMillis;
    for (const share of this.#queue) {
      share.servedUntil = this.#virtualMillis;
    }
    this.#schedule();
  }

  /** Whether the connection may publish its message now. It must not be in the queue. */
  admits(share: Share): boolean {
    this.#refill();
    share.servedUntil = Math.max(share.servedUntil, this.#virtualMillis);
    const first = this.#queue[0];
    let isNext = true;
    if (share === this.#resumed) {
      this.#resumed = null;
    } else if (first !== undefined) {
      share.isOvertaking = this.#isIdle(share);
      isNext =
        this.#promoted === null && (share.isOvertaking || share.servedUntil <= first.servedUntil);
    }
    return isNext && this.#millisUntil(share) === 0;
  }

  /** How many messages an admitted connection may publish before it has to ask again. */
  get messageQuantum(): number {
    return this.#messages.available(this.#quantumMillis);
  }

  get byteQuantum(): number {
    return this.#bytes.available(this.#quantumMillis);
  }

  get hasReserve(): boolean {
    this.#refill();
    return this.#reserve.millisUntil(1) === 0;
  }

  chargeReserve(): void {
    this.#reserve.take(1);
  }

  charge(share: Share, messages: number, bytes: number): void {
    this.#messages.take(messages);
    this.#bytes.take(bytes);
    // What a connection used while there was enough for all does not count against it.
    if (this.#isScarce) {
      const millis = this.#millisOf(messages, bytes);
      this.#virtualMillis = Math.max(this.#virtualMillis, share.servedUntil);
      share.servedUntil += millis;
      if (share.isOvertaking) {
        this.#onOvertaken(millis);
      }
    }
    share.isOvertaking = false;
  }

  /**
   * Every new connection is idle, so a client that reconnects for each message would always be
   * first. Therefore the oldest waiting connection is promoted when overtaking ones have used as
   * much as its message needs.
   */
  #onOvertaken(millis: number): void {
    const [oldest] = this.#arrivals;
    if (oldest === undefined || this.#promoted !== null) {
      return;
    }
    this.#overtakenMillis += millis;
    if (this.#overtakenMillis >= this.#millisOf(1, oldest.wantedBytes)) {
      this.#overtakenMillis = 0;
      this.#promoted = oldest;
      this.#queue.splice(this.#queue.indexOf(oldest), 1);
      this.#queue.unshift(oldest);
      this.#schedule();
    }
  }

  #millisOf(messages: number, bytes: number): number {
    return Math.max(this.#messages.millisOf(messages), this.#bytes.millisOf(bytes));
  }

  /**
   * Queues a connection that was not admitted. One that has been idle goes before the others of its
   * virtual time.
   */
  enqueue(share: Share): void {
    const queue = this.#queue;
    const sortedAt = this.#isIdle(share)
      ? 0
      : queue.findLastIndex(({ servedUntil }) => servedUntil <= share.servedUntil) + 1;
    const at = Math.max(sortedAt, this.#promoted === null ? 0 : 1);
    queue.splice(at, 0, share);
    this.#arrivals.add(share);
    if (at === 0) {
      this.#schedule();
    }
  }

  dequeue(share: Share): void {
    const at = this.#queue.indexOf(share);
    this.#queue.splice(at, 1);
    this.#arrivals.delete(share);
    if (share === this.#promoted) {
      this.#promoted = null;
    }
    this.#lastWaitMillis = this.#deps.clock.monotonicMillis();
    if (at === 0) {
      this.#schedule();
    }
  }

  /** The time after which this budget is as good as a new one. */
  get millisUntilFull(): number {
    this.#refill();
    const all = Number.POSITIVE_INFINITY;
    return Math.max(
      this.#messages.millisUntil(all),
      this.#bytes.millisUntil(all),
      this.#reserve.millisUntil(all),
    );
  }

  #isIdle({ servedUntil }: Share): boolean {
    return servedUntil <= this.#virtualMillis;
  }

  get #isScarce(): boolean {
    return this.#queue.length > 0 || this.#refilledMillis - this.#lastWaitMillis < maxLateMillis;
  }

  get #quantumMillis(): number {
    const waiting = this.#queue.length;
    return waiting === 0 ? Number.POSITIVE_INFINITY : roundMillis / (waiting + 1);
  }

  #refill(): void {
    const now = this.#deps.clock.monotonicMillis();
    const millis = now - this.#refilledMillis;
    this.#refilledMillis = now;
    const extraMillis = this.#isScarce ? maxLateMillis : 0;
    this.#messages.refill(millis, extraMillis);
    this.#bytes.refill(millis, extraMillis);
    this.#reserve.refill(millis, 0);
  }

  #millisUntil({ wantedBytes }: Share): number {
    return Math.max(this.#messages.millisUntil(1), this.#bytes.millisUntil(wantedBytes));
  }

  /** Sets the timer for the first connection in the queue. */
  #schedule(): void {
    if (this.#isServing) {
      return;
    }
    this.#timer.stop();
    const first = this.#queue[0];
    if (first !== undefined) {
      const millis = Math.max(Math.ceil(this.#millisUntil(first)), minThrottleMillis);
      this.#timer.start(this.#deps.timers, millis, () => {
        this.#isServing = true;
        this.#deps.publishing.begin("rate limit", () => this.#serve());
      });
    }
  }

  /** Resumes connections while the tokens last. Returns true if the turn's time ran out first. */
  #serve(): boolean {
    this.#refill();
    for (let first = this.#queue[0]; first !== undefined; first = this.#queue[0]) {
      if (this.#millisUntil(first) > 0) {
        break;
      }
      this.dequeue(first);
      this.#resumed = first;
      first.onTurn();
      this.#resumed = null;
      if (this.#deps.publishing.isSpent) {
        return true;
      }
    }
    this.#isServing = false;
    this.#schedule();
    return false;
  }
}
