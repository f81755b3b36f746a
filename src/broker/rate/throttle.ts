// Enforces the rate limits of one connection. The fabric stops before each publish that exceeds the slot's allowance. The throttle
// then grants a new allowance from the connection's budgets, or queues the connection at the budget that is exhausted.

import type { RateScope } from "../../config/options/rate-limit-options.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Fabric, SlotIndex } from "../../wasm/fabric.ts";
import { type RateBudget, type Share, unlimitedAmount } from "./rate-budget.ts";

export interface ThrottledConnection {
  readonly slot: SlotIndex;
  lastInMillis: number;
  resumeInput(): void;
}

export interface ThrottleDeps {
  readonly fabric: Pick<Fabric, "setMetered" | "setAllowance" | "allowedMessages" | "allowedBytes">;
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
  readonly #deps: ThrottleDeps;
  readonly #connection: ThrottledConnection;
  /** From the narrowest scope to the widest. */
  #shares: readonly Share[] = [];
  #queued: Share | null = null;
  #queuedAtMillis = 0;
  #lastWaitMillis: number = Number.NEGATIVE_INFINITY;
  #waitedMillis = 0;
  /** The allowance that the slot was given and that has not been settled. */
  #grantedMessages = 0;
  #grantedBytes = 0;

  constructor(deps: ThrottleDeps, connection: ThrottledConnection) {
    this.#deps = deps;
    this.#connection = connection;
  }

  get budgets(): readonly RateBudget[] {
    return this.#shares.map(({ budget }) => budget);
  }

  get isLimited(): boolean {
    return this.#shares.length > 0;
  }

  get isWaiting(): boolean {
    return this.#queued !== null;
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

  /** Replaces the budgets. Returns true if the connection was waiting for one that no longer applies; the caller resumes it. */
  setBudgets(budgets: readonly RateBudget[]): boolean {
    this.settle();
    const former = this.#shares;
    this.#shares = budgets.map(
      (budget) => former.find((share) => share.budget === budget) ?? this.#shareOf(budget),
    );
    this.#deps.fabric.setMetered(this.#connection.slot, this.isLimited);
    const queued = this.#queued;
    if (queued === null || this.#shares.includes(queued)) {
      return false;
    }
    queued.budget.dequeue(queued);
    this.#endWait();
    return true;
  }

  /**
   * Grants an allowance that covers at least the next message, and returns true. Otherwise the caller holds the connection, and the
   * throttle resumes it. If `bytes` is only an estimate, exactly one message of any size is allowed.
   */
  admit(bytes: number, isEstimate: boolean): boolean {
    if (this.#queued !== null) {
      // The connection was resumed for another reason.
      return false;
    }
    this.settle();
    let messageQuantum = unlimitedAmount;
    let byteQuantum = unlimitedAmount;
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
    this.#grantedMessages = isEstimate ? 1 : Math.max(messageQuantum, 1);
    this.#grantedBytes = isEstimate ? unlimitedAmount : Math.max(byteQuantum, bytes);
    this.#deps.fabric.setAllowance(
      this.#connection.slot,
      this.#grantedMessages,
      this.#grantedBytes,
    );
    return true;
  }

  /** Charges the budgets with the used part of the allowance and withdraws the rest, so that an idle connection reserves nothing. */
  settle(): void {
    if (this.#grantedMessages === 0) {
      return;
    }
    const { fabric } = this.#deps;
    const { slot } = this.#connection;
    const messages = this.#grantedMessages - fabric.allowedMessages(slot);
    const bytes = this.#grantedBytes - fabric.allowedBytes(slot);
    this.#grantedMessages = 0;
    fabric.setAllowance(slot, 0, 0);
    for (const share of this.#shares) {
      share.budget.charge(share, messages, bytes);
    }
  }

  /** Charges an admitted message that does not pass through the connection's slot. */
  charge(bytes: number): void {
    this.settle();
    for (const share of this.#shares) {
      share.budget.charge(share, 1, bytes);
    }
  }

  #shareOf(budget: RateBudget): Share {
    const onTurn = (): void => {
      this.#endWait();
      this.#connection.resumeInput();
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
    // The peer was not silent while the server did not read.
    this.#connection.lastInMillis = now;
    this.#deps.onWaitEnded(this, millis);
  }
}
