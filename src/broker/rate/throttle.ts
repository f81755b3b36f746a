// Admits the messages of one connection against its budgets, or queues the connection at the budget
// that is exhausted.

import type { RateScope } from "../../config/options/rate-limit-options.ts";
import type { Clock } from "../../ports/clock.ts";
import type { RateBudget, Share } from "./rate-budget.ts";

export interface ThrottleDeps {
  readonly clock: Clock;
  onWaitBegan(throttle: Throttle): void;
  onWaitEnded(throttle: Throttle, millis: number): void;
}

export interface ThrottleStatus {
  /** The scope of the limit that the connection is waiting for, or null. */
  readonly waitsFor: RateScope | null;
  /** The time that it has waited in total. */
  readonly waitedMillis: number;
}

export class Throttle {
  /** The name of the connection's account. */
  account = "";
  /**
   * After `admit` has returned true: how much may be published now. It covers at least the admitted
   * message.
   */
  grantedMessages = 0;
  grantedBytes = 0;
  readonly #deps: ThrottleDeps;
  readonly #onTurn: () => void;
  /** From the narrowest scope to the widest. */
  #shares: readonly Share[] = [];
  #queued: Share | null = null;
  #queuedAtMillis = 0;
  #lastWaitMillis: number = Number.NEGATIVE_INFINITY;
  #waitedMillis = 0;

  constructor(deps: ThrottleDeps, onTurn: () => void) {
    this.#deps = deps;
    this.#onTurn = onTurn;
  }

  get budgets(): readonly RateBudget[] {
    return this.#shares.map(({ budget }) => budget);
  }

  get isLimited(): boolean {
    return this.#shares.length > 0;
  }

  get status(): ThrottleStatus {
    return {
      waitsFor: this.#queued?.budget.scope ?? null,
      waitedMillis: this.#waitedMillis + this.currentWaitMillis,
    };
  }

  get currentWaitMillis(): number {
    return this.#queued === null ? 0 : this.#deps.clock.monotonicMillis() - this.#queuedAtMillis;
  }

  hasWaitedSince(millis: number): boolean {
    return this.#queued !== null || this.#lastWaitMillis >= millis;
  }

  /**
   * Replaces the budgets. Returns true if the connection was waiting for one that no longer
   * applies; the caller resumes it.
   */
  setBudgets(budgets: readonly RateBudget[]): boolean {
    const former = this.#shares;
    this.#shares = budgets.map(
      (budget) => former.find((share) => share.budget === budget) ?? this.#shareOf(budget),
    );
    const queued = this.#queued;
    if (queued === null || this.#shares.includes(queued)) {
      return false;
    }
    queued.budget.dequeue(queued);
    this.#endWait();
    return true;
  }

  /**
   * Whether a message of this size may be published now. If not, `onTurn` is called when the caller
   * should ask again.
   */
  admit(bytes: number): boolean {
    if (this.#queued !== null) {
      return false;
    }
    let messageQuantum = Number.POSITIVE_INFINITY;
    let byteQuantum = Number.POSITIVE_INFINITY;
    for (const share of this.#shares) {
      const { budget } = share;
      share.wantedBytes = bytes;
      if (!budget.admits(share)) {
        this.#wait(share);
        return false;
      }
      messageQuantum = Math.min(messageQuantum, budget.messageQuantum);
      byteQuantum = Math.min(byteQuantum, budget.byteQuantum);
    }
    this.grantedMessages = Math.max(messageQuantum, 1);
    this.grantedBytes = Math.max(byteQuantum, bytes);
    return true;
  }

  /** Charges the part of a grant that the caller uses. */
  charge(messages: number, bytes: number): void {
    for (const share of this.#shares) {
      share.budget.charge(share, messages, bytes);
    }
  }

  /**
   * Charges one message to the reserve of every budget. Returns false, and charges nothing, if one
   * of them is used up.
   */
  useReserve(): boolean {
    const isAvailable = this.#shares.every(({ budget }) => budget.hasReserve);
    for (const { budget } of isAvailable ? this.#shares : []) {
      budget.chargeReserve();
    }
    return isAvailable;
  }

  #shareOf(budget: RateBudget): Share {
    const onTurn = (): void => {
      this.#endWait();
      this.#onTurn();
    };
    return { budget, servedUntil: 0, wantedBytes: 0, isOvertaking: false, onTurn };
  }

  #wait(share: Share): void {
    this.#queued = share;
    this.#queuedAtMillis = this.#deps.clock.monotonicMillis();
    share.budget.enqueue(share);
    this.#deps.onWaitBegan(this);
  }

  #endWait(): void {
    const now = this.#deps.clock.monotonicMillis();
    const millis = now - this.#queuedAtMillis;
    this.#queued = null;
    this.#lastWaitMillis = now;
    this.#waitedMillis += millis;
    this.#deps.onWaitEnded(this, millis);
  }
}
