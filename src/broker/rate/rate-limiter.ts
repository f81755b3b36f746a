// Decides which rate limits apply to each client, and keeps the budgets that the connections of a
// user or an account share. A shared budget outlives its last connection until it has refilled, so
// reconnecting gains nothing.

import type { Account } from "../../accounts/account.ts";
import type { Destination } from "../../accounts/destinations.ts";
import type { Identity } from "../../auth/identity.ts";
import { required } from "../../base/assert.ts";
import { Timer } from "../../base/timer.ts";
import {
  isLimiting,
  type RateLimit,
  type RateScope,
  rateScopes,
  type ServerRateLimits,
} from "../../config/options/rate-limit-options.ts";
import { goQuote } from "../../formats/go-quote.ts";
import type { Log } from "../../ports/log.ts";
import type { ClosedReason } from "../../protocol/closed-reason.ts";
import type { Connection } from "../connection/connection.ts";
import { LogThrottle } from "../log-throttle.ts";
import type { BacklogTotal } from "./input-backlog.ts";
import { LimitedInput, type LimitedInputDeps } from "./limited-input.ts";
import type { LinkedStreamsDeps } from "./linked-streams.ts";
import type { OpenDeliveriesDeps } from "./open-deliveries.ts";
import { RateBudget, type RateBudgetDeps } from "./rate-budget.ts";
import type { Throttle } from "./throttle.ts";

/**
 * A user cannot log in while this many of its disconnected clients have a backlog, or while these
 * backlogs have this size.
 */
export const maxDisconnectedBacklogs = 1024;
export const maxDisconnectedBacklogBytes: number = 20 * 1024 * 1024;
/** An account may have this multiple of the limits on disconnected backlogs. */
const accountFactor = 4;

export interface RateLimiterDeps extends RateBudgetDeps, LinkedStreamsDeps, OpenDeliveriesDeps {
  readonly log: Log;
  /** Returns the block that is currently in effect. */
  serverLimits(): ServerRateLimits | undefined;
  isSystemAccount(account: Account): boolean;
  onThrottled(account: string): void;
  /** The client remains only for its backlog. */
  onDisconnected(cid: number): void;
}

export interface RateLimiterStatus {
  /** The connections that are waiting for a rate limit now. */
  readonly throttledConnections: number;
  /** The time that all connections together have waited since the server started. */
  readonly throttledMillis: number;
  /** The stream publishes that got an error because they had waited too long. */
  readonly rejectedMessages: number;
  /** The messages that were read, and neither published nor rejected. */
  readonly droppedMessages: number;
  /** The budgets of users and accounts that are in memory. */
  readonly sharedBudgets: number;
}

interface SharedBudget {
  readonly key: string;
  readonly budget: RateBudget;
  connections: number;
  /** Set while the budget has no connections and is refilling. */
  readonly expiry: Timer;
}

export class RateLimiter implements Disposable {
  /** Whether a stream acknowledges the messages there. JetStream sets it. */
  isStreamSubject: (destination: Destination) => boolean = () => false;
  readonly #deps: RateLimiterDeps;
  readonly #inputDeps: LimitedInputDeps;
  readonly #logThrottle: LogThrottle;
  /** The backlogs that disconnected clients have left, oldest first. */
  readonly #disconnected: Map<Account, Set<LimitedInput>> = new Map();
  readonly #tenantTotals: WeakMap<RateBudget | Account, BacklogTotal> = new WeakMap();
  readonly #byKey: Map<string, SharedBudget> = new Map();
  readonly #byBudget: Map<RateBudget, SharedBudget> = new Map();
  readonly #waiting: Set<Throttle> = new Set();
  #waitedMillis = 0;
  #rejectedMessages = 0;
  #droppedMessages = 0;

  constructor(deps: RateLimiterDeps) {
    this.#deps = deps;
    this.#logThrottle = new LogThrottle(deps.clock);
    this.#inputDeps = {
      ...deps,
      total: { bytes: 0 },
      isStreamSubject: (destination) => this.isStreamSubject(destination),
      onRejected: ({ cid, label }) => {
        this.#rejectedMessages += 1;
        if (this.#logThrottle.allows(String(cid))) {
          deps.log.warn(
            `${label} - Rejecting stream publishes that waited too long for the rate limit`,
          );
        }
      },
      onDropped: ({ label }, count, cause) => {
        this.#droppedMessages += count;
        deps.log.warn(
          `${label} - Dropped messages that waited for the rate limit (${cause}): ${count}`,
        );
      },
      onDisconnected: (input, cid) => {
        const { account } = input;
        this.#disconnected.set(account, (this.#disconnected.get(account) ?? new Set()).add(input));
        account.removeConnection();
        deps.onDisconnected(cid);
      },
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

  /**
   * Applies the current limits to a client. `identity` is null if it may publish without having
   * sent CONNECT.
   */
  apply(connection: Connection, account: Account, identity: Identity | null): void {
    const former = connection.limited?.throttle.budgets ?? [];
    const budgets: RateBudget[] = [];
    for (const scope of rateScopes) {
      const limit = this.#limitOf(scope, account, identity);
      if (applies(limit)) {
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
    const input = connection.limited ?? this.#limit(connection, account);
    const tenant = budgets.find(({ scope }) => scope === "user") ?? account;
    const total = this.#tenantTotals.get(tenant) ?? { bytes: 0 };
    this.#tenantTotals.set(tenant, total);
    input.setLogin(account, userKeyOf(identity), total);
    input.setBudgets(budgets);
    this.#release(former);
  }

  #limit(connection: Connection, account: Account): LimitedInput {
    const metering = required(connection.session?.metering?.(), "the metering of a client");
    const input = new LimitedInput(this.#inputDeps, connection, account, metering);
    connection.limitBy(input);
    return input;
  }

  /**
   * Removes the limits of a client that the server is about to disconnect, so that its backlog is
   * published.
   */
  lift({ limited }: Connection): void {
    const budgets = limited?.throttle.budgets ?? [];
    limited?.setBudgets([]);
    this.#release(budgets);
  }

  /**
   * Disconnected clients do not count against connection limits, so their backlogs are limited for
   * each user and account.
   */
  hasTooManyBacklogs(account: Account, identity: Identity): boolean {
    const backlogs = this.#disconnected.get(account);
    if (backlogs === undefined) {
      return false;
    }
    const user = userKeyOf(identity);
    const all = [...backlogs];
    const own = all.filter((input) => input.user === user);
    const isFull =
      reachesLimit(own, 1) ||
      (reachesLimit(all, accountFactor) &&
        rateScopes.some((scope) => applies(this.#limitOf(scope, account, identity))));
    if (isFull && this.#logThrottle.allows(`logins ${account.name}`)) {
      this.#deps.log.warn(
        `Rejecting logins to account ${goQuote(account.name)}: disconnected clients have left too many messages that wait for a rate limit`,
      );
    }
    return isFull;
  }

  /**
   * Makes a connection's messages wait for the backlog that the same user has left under this
   * client id, which keeps their order.
   */
  continueAfterFormer({ limited }: Connection, clientId: string): void {
    if (limited === null) {
      return;
    }
    const former = [...(this.#disconnected.get(limited.account) ?? [])].findLast(
      (input) => input.clientId === clientId && input.user === limited.user,
    );
    limited.clientId = clientId;
    if (former !== undefined) {
      limited.follow(former);
    }
  }

  /** Called while the connection's slot is still open. */
  onClosing(connection: Connection, reason: ClosedReason): void {
    const input = connection.limited;
    if (input === null) {
      return;
    }
    input.close(reason);
    this.lift(connection);
    const backlogs = this.#disconnected.get(input.account);
    if (backlogs?.delete(input)) {
      // The session removes the connection from its account when it closes.
      input.account.addConnection();
      if (backlogs.size === 0) {
        this.#disconnected.delete(input.account);
      }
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
      rejectedMessages: this.#rejectedMessages,
      droppedMessages: this.#droppedMessages,
      sharedBudgets: this.#byKey.size,
    };
  }

  /** All connections must be closed. */
  [Symbol.dispose](): void {
    for (const { expiry } of this.#byKey.values()) {
      expiry.stop();
    }
  }

  /**
   * The most specific block that mentions the scope decides. The server's defaults must not slow
   * down its operators.
   */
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
      shared = {
        key,
        budget: new RateBudget(this.#deps, scope),
        connections: 0,
        expiry: new Timer(),
      };
      this.#byKey.set(key, shared);
      this.#byBudget.set(shared.budget, shared);
    }
    shared.connections += 1;
    shared.expiry.stop();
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
      shared.expiry.start(this.#deps.timers, millis, () => this.#dropWhenFull(shared));
    } else {
      this.#byKey.delete(shared.key);
      this.#byBudget.delete(shared.budget);
    }
  }
}

function applies(limit: RateLimit | undefined): limit is RateLimit {
  return limit !== undefined && isLimiting(limit);
}

function reachesLimit(backlogs: readonly LimitedInput[], factor: number): boolean {
  const bytes = backlogs.reduce((sum, input) => sum + input.backlogBytes, 0);
  return (
    backlogs.length >= factor * maxDisconnectedBacklogs ||
    bytes >= factor * maxDisconnectedBacklogBytes
  );
}

function keyOf(scope: RateScope, account: Account, identity: Identity | null): string {
  return JSON.stringify(scope === "account" ? [account.name] : [account.name, userKeyOf(identity)]);
}

/**
 * Clients whose credentials were not checked count as one user, because they can claim any name.
 */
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
