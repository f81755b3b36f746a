// Enforces an account's connection limit across servers, which together can exceed it after a
// partition or a restart. Every server sees the same surplus, so each waits longer for an older
// client: the newest clients of the whole system are closed first, and the others can then stay.

import type { Account } from "../accounts/account.ts";
import { Timer } from "../base/timer.ts";
import type { Host } from "../ports/host.ts";
import { violation } from "../protocol/violation.ts";
import type { ConnectionRegistry } from "./connection/connection-registry.ts";

/**
 * A client of twice the age is closed this much later, which lets the count of another server
 * arrive. A client that has been connected for a day is closed after five seconds.
 */
const stepMillis = 250;
/** The age of a client that is closed after one step. */
const ageUnitMillis = 100;
/** Each check scans all clients, so the timer does not run more often than this. */
const minCheckMillis = 25;

interface Surplus {
  readonly sinceMillis: number;
  readonly timer: Timer;
}

export class AccountSurplus implements Disposable {
  readonly #host: Pick<Host, "clock" | "timers">;
  readonly #connections: ConnectionRegistry;
  readonly #surpluses: Map<Account, Surplus> = new Map();

  constructor(host: Pick<Host, "clock" | "timers">, connections: ConnectionRegistry) {
    this.#host = host;
    this.#connections = connections;
  }

  /** Call this when the account's connection count on another server has changed. */
  check(account: Account): void {
    const { maxConnections } = account.limits;
    const count = account.connections + account.remoteClients - maxConnections;
    const known = this.#surpluses.get(account);
    known?.timer.stop();
    this.#surpluses.delete(account);
    if (maxConnections < 0 || count <= 0) {
      return;
    }
    const now = this.#host.clock.monotonicMillis();
    const surplus = known ?? { sinceMillis: now, timer: new Timer() };
    const newest = this.#connections
      .connectedClients()
      .filter(({ session }) => session.account === account && session.isAnnounced)
      .slice(-count);
    let nextMillis = Number.POSITIVE_INFINITY;
    for (const { connection } of newest) {
      const ageMillis = Math.max(0, surplus.sinceMillis - connection.startMillis);
      const dueMillis = surplus.sinceMillis + stepMillis * Math.log2(1 + ageMillis / ageUnitMillis);
      if (dueMillis <= now) {
        connection.sendViolation(violation.maxAccountConnections);
      } else {
        nextMillis = Math.min(nextMillis, dueMillis);
      }
    }
    if (Number.isFinite(nextMillis)) {
      this.#surpluses.set(account, surplus);
      const waitMillis = Math.max(minCheckMillis, Math.ceil(nextMillis - now));
      surplus.timer.start(this.#host.timers, waitMillis, () => this.check(account));
    }
  }

  [Symbol.dispose](): void {
    for (const { timer } of this.#surpluses.values()) {
      timer.stop();
    }
    this.#surpluses.clear();
  }
}
