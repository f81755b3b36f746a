// Tracks every session that is bound to a single account: clients of every transport, and leaf
// nodes. Expiry, revocation, reloads and changed limits are applied by iterating over these
// sessions.

import type { Account } from "../../accounts/account.ts";
import { isLimitReached } from "../../accounts/limits.ts";
import type { Authenticator } from "../../auth/authenticator.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import { violation } from "../../protocol/violation.ts";
import { LogThrottle } from "../log-throttle.ts";
import { Admission, type AdmissionDeps, type AdmittedSession } from "./admission.ts";
import { Expiries } from "./expiries.ts";
import { LoginLoad } from "./login-load.ts";

export interface AdmissionsDeps
  extends Omit<AdmissionDeps, "throttle" | "expireAt" | "load" | "rechecks"> {
  readonly clock: Clock;
  readonly timers: Timers;
}

export class Admissions implements Disposable {
  readonly #deps: AdmissionDeps;
  /** By connection id, oldest first. */
  readonly #open: Map<number, Admission> = new Map();
  readonly #expiries: Expiries;

  constructor({ clock, timers, ...deps }: AdmissionsDeps) {
    this.#expiries = new Expiries({
      clock,
      timers,
      onDue: (cid) =>
        this.#open.get(cid)?.session.connection.sendViolationKeepingInput(violation.userExpired),
    });
    this.#deps = {
      ...deps,
      rechecks: new Map(),
      load: new LoginLoad(clock),
      throttle: new LogThrottle(clock),
      expireAt: (cid, wallMillis) => this.#expiries.set(cid, wallMillis),
    };
  }

  /** Registers a new session. The broker removes it when its connection closes. */
  open(session: AdmittedSession, nonce: string): Admission {
    const admission = new Admission(this.#deps, session, nonce);
    this.#open.set(session.connection.cid, admission);
    return admission;
  }

  /**
   * The account that the session has authenticated for, even if it could not join it. "" before
   * authentication.
   */
  accountOf(cid: number): string {
    return this.#open.get(cid)?.identity?.account ?? "";
  }

  close(cid: number): void {
    this.#open.get(cid)?.end();
    this.#open.delete(cid);
    this.#expiries.set(cid, 0);
  }

  /**
   * Checks the sessions against the current users and JWTs, and closes those that are no longer
   * accepted.
   */
  review(former: Authenticator, accounts?: ReadonlySet<Account>): void {
    for (const admission of this.#in(accounts)) {
      admission.review(former);
    }
  }

  /**
   * Resolves when the bcrypt checks that reviews have started so far are over. Null if there are
   * none.
   */
  whenRechecked(): Promise<unknown> | null {
    const pending = Array.from(this.#deps.rechecks.values(), ({ done }) => done);
    return pending.length === 0 ? null : Promise.all(pending);
  }

  /** Applies the current limits and imports to the slots of the sessions. */
  renewSlots(accounts?: ReadonlySet<Account>): void {
    for (const admission of this.#in(accounts)) {
      admission.renew(false);
    }
  }

  /**
   * Closes sessions with too many subscriptions, and the newest ones of an account with too many
   * connections or leaf nodes.
   */
  closeOverLimit(accounts?: ReadonlySet<Account>): void {
    const counts = {
      maxConnections: new Map<Account, number>(),
      maxLeafnodes: new Map<Account, number>(),
    };
    for (const admission of this.#in(accounts)) {
      const { account, countsAgainst, connection } = admission.session;
      if (account === null || connection.limited?.isDisconnected) {
        continue;
      }
      const earlier = counts[countsAgainst].get(account) ?? 0;
      // A link that this server dialled counts towards the limit but is not closed, because it
      // would only be dialled again.
      const isDialled = countsAgainst === "maxLeafnodes" && admission.identity === null;
      if (!isDialled && isLimitReached(account.limits[countsAgainst], earlier)) {
        admission.exceed(account, violation.maxAccountConnections);
      } else if (admission.isOverSubscriptionLimit(account)) {
        admission.exceed(account, violation.maxSubscriptions);
      } else {
        counts[countsAgainst].set(account, earlier + 1);
      }
    }
  }

  [Symbol.dispose](): void {
    this.#expiries[Symbol.dispose]();
  }

  /**
   * Without `accounts`, all sessions. Iterating the map itself skips those that are closed on the
   * way.
   */
  *#in(accounts?: ReadonlySet<Account>): Iterable<Admission> {
    for (const admission of this.#open.values()) {
      const { account } = admission.session;
      if (accounts === undefined || (account !== null && accounts.has(account))) {
        yield admission;
      }
    }
  }
}
