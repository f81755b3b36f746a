// Decides which rate limits apply to each client, and keeps the budgets that the connections of a user or an account share. A
// shared budget outlives its last connection until it has refilled, so reconnecting gains nothing.

import type { Account } from "../../accounts/account.ts";
import type { Identity } from "../../auth/identity.ts";
import {
  isLimiting,
  type RateLimit,
  type RateScope,
  rateScopes,
  type ServerRateLimits,
} from "../../config/options/rate-limit-options.ts";
import type { Connection } from "../connection/connection.ts";
import { RateBudget, type RateBudgetDeps } from "./rate-budget.ts";
import { Throttle, type ThrottleDeps } from "./throttle.ts";

export interface RateLimiterDeps extends RateBudgetDeps, Pick<ThrottleDeps, "fabric"> {
  /** Returns the block that is currently in effect. */
  serverLimits(): ServerRateLimits | undefined;
  isSystemAccount(account: Account): boolean;
  onThrottled(account: string): void;
}

export interface RateLimiterStatus {
  /** The connections that are waiting for a rate limit now. */
  readonly throttledConnections: number;
  /** The time that all connections together have waited since the server started. */
  readonly throttledMillis: number;
  /** The budgets of users and accounts that are in memory. */
  readonly sharedBudgets: number;
}

interface SharedBudget {
  readonly key: string;
  readonly budget: RateBudget;
  connections: number;
  /** Set while the budget has no connections and is refilling. */
  expiry: Disposable | null;
}

export class RateLimiter implements Disposable {
  readonly #deps: RateLimiterDeps;
  readonly #throttleDeps: ThrottleDeps;
  readonly #byKey: Map<string, SharedBudget> = new Map();
  readonly #byBudget: Map<RateBudget, SharedBudget> = new Map();
  readonly #waiting: Set<Throttle> = new Set();
  #waitedMillis = 0;

  constructor(deps: RateLimiterDeps) {
    this.#deps = deps;
    this.#throttleDeps = {
      fabric: deps.fabric,
      clock: deps.clock,
      onWaitBegan: (throttle) => {
        this.#waiting.add(throttle);
        deps.onThrottled(throttle.account);
      },
      onWaitEnded: (throttle, millis) => {
        this.#waiting.delete(throttle);
        this.#waitedMillis += millis;
      },
    };
  }

  /** Applies the current limits to a client. `identity` is null if it may publish without having sent CONNECT. */
  apply(connection: Connection, account: Account, identity: Identity | null): void {
    const former = connection.throttle?.budgets ?? [];
    const budgets: RateBudget[] = [];
    for (const scope of rateScopes) {
      const limit = this.#limitOf(scope, account, identity);
      if (limit !== undefined && isLimiting(limit)) {
        const budget =
          scope === "connection"
            ? (former.find((one) => one.scope === scope) ?? new RateBudget(this.#deps, scope))
            : this.#acquire(scope, keyOf(scope, account, identity));
        budget.setLimit(limit);
        budgets.push(budget);
      }
    }
    if (budgets.length + former.length === 0) {
      return;
    }
    connection.throttle ??= new Throttle(this.#throttleDeps, connection);
    connection.throttle.account = account.name;
    if (connection.throttle.setBudgets(budgets)) {
      // The rest of the reload must be applied first.
      this.#deps.publishing.add(() => connection.resumeInput());
    }
    this.#release(former);
  }

  /** Called while the connection's slot is still open. */
  onClosing({ throttle }: Connection): void {
    if (throttle !== null) {
      const { budgets } = throttle;
      throttle.setBudgets([]);
      this.#release(budgets);
    }
  }

  status(): RateLimiterStatus {
    let throttledMillis = this.#waitedMillis;
    for (const throttle of this.#waiting) {
      throttledMillis += throttle.currentWaitMillis;
    }
    return {
      throttledConnections: this.#waiting.size,
      throttledMillis,
      sharedBudgets: this.#byKey.size,
    };
  }

  /** All connections must be closed. */
  [Symbol.dispose](): void {
    for (const { expiry } of this.#byKey.values()) {
      expiry?.[Symbol.dispose]();
    }
  }

  /** The most specific block that mentions the scope decides. The server's defaults must not slow down its operators. */
  #limitOf(scope: RateScope, account: Account, identity: Identity | null): RateLimit | undefined {
    const own = identity?.limits?.rates?.[scope] ?? account.options.rateLimits?.[scope];
    const server = this.#deps.serverLimits();
    if (own !== undefined || server === undefined) {
      return own;
    }
    const { accounts, defaults } = server;
    const named = Object.hasOwn(accounts, account.name) ? accounts[account.name] : undefined;
    return named?.[scope] ?? (this.#deps.isSystemAccount(account) ? undefined : defaults[scope]);
  }

  #acquire(scope: RateScope, key: string): RateBudget {
    let shared = this.#byKey.get(key);
    if (shared === undefined) {
      shared = { key, budget: new RateBudget(this.#deps, scope), connections: 0, expiry: null };
      this.#byKey.set(key, shared);
      this.#byBudget.set(shared.budget, shared);
    }
    shared.connections += 1;
    shared.expiry?.[Symbol.dispose]();
    shared.expiry = null;
    return shared.budget;
  }

  #release(budgets: readonly RateBudget[]): void {
    for (const budget of budgets) {
      const shared = this.#byBudget.get(budget);
      if (shared !== undefined && --shared.connections === 0) {
        this.#dropWhenFull(shared);
      }
    }
  }

  #dropWhenFull(shared: SharedBudget): void {
    const millis = Math.ceil(shared.budget.millisUntilFull);
    if (millis > 0) {
      shared.expiry = this.#deps.timers.after(millis, () => this.#dropWhenFull(shared));
    } else {
      this.#byKey.delete(shared.key);
      this.#byBudget.delete(shared.budget);
    }
  }
}

function keyOf(scope: RateScope, account: Account, identity: Identity | null): string {
  return JSON.stringify(scope === "account" ? [account.name] : [account.name, userKeyOf(identity)]);
}

/** Clients whose credentials were not checked count as one user, because they can claim any name. */
function userKeyOf(identity: Identity | null): string {
  if (identity === null || identity.proof === "none") {
    return "";
  }
  const { claim, limits, nkey } = identity;
  if (limits?.rateKey !== undefined) {
    return `key ${limits.rateKey}`;
  }
  // A client with a JWT can send any user name beside it.
  return nkey === null ? `${claim.kind} ${claim.name}` : `nkey ${nkey}`;
}
