// Applies changes of accounts, users and limits to the open connections, in the order that keeps
// the fabric consistent. The decision about each session is made in src/broker/admission/.

import type { Account } from "../accounts/account.ts";
import type { AccountChanges } from "../accounts/account-registry.ts";
import type { Authenticator } from "../auth/authenticator.ts";
import { closedReason } from "../protocol/closed-reason.ts";
import { violation } from "../protocol/violation.ts";
import type { Admissions } from "./admission/admissions.ts";
import type { ConnectionRegistry, OpenConnection } from "./connection/connection-registry.ts";
import type { AccountImports } from "./imports/account-imports.ts";
import type { InternalClients } from "./internal-client.ts";
import type { BrokerLimits } from "./session/session-deps.ts";

/** The parts of the broker that these functions use. */
export interface ReloadingDeps {
  readonly limits: BrokerLimits;
  readonly connections: ConnectionRegistry;
  readonly admissions: Admissions;
  readonly imports: AccountImports;
  readonly internals: InternalClients;
  openAccount(account: Account): void;
  closeAccount(account: Account): void;
}

/**
 * Checks the open connections again after credentials or accounts have changed. `former` is the
 * authenticator that accepted them; the broker already has the new one.
 */
export function renewAuthentication(
  broker: ReloadingDeps,
  former: Authenticator,
  changes: AccountChanges | null,
): void {
  openAdded(broker, changes);
  broker.admissions.review(former);
  expire(broker, changes);
  reroute(broker, changes);
  broker.admissions.closeOverLimit();
}

/** Accounts were added, changed or removed, while all credentials stay valid. */
export function renewAccounts(broker: ReloadingDeps, changes: AccountChanges): void {
  openAdded(broker, changes);
  expire(broker, changes);
  const changed = new Set([...changes.changed, ...changes.rerouted]);
  if (changed.size > 0) {
    broker.admissions.renewSlots(changed);
  }
  reroute(broker, changes);
  if (changed.size > 0) {
    broker.admissions.closeOverLimit(changed);
  }
}

function openAdded(broker: ReloadingDeps, changes: AccountChanges | null): void {
  for (const account of changes?.added ?? []) {
    broker.openAccount(account);
  }
}

/** Disconnects all sessions of removed accounts. */
function expire(broker: ReloadingDeps, changes: AccountChanges | null): void {
  for (const { connection } of sessionsIn(broker, changes?.removed ?? [])) {
    connection.sendViolation(violation.accountExpired);
  }
}

/** Rebuilds imports and shadow subscriptions, and closes removed accounts in the fabric. */
function reroute(broker: ReloadingDeps, changes: AccountChanges | null): void {
  if (changes === null) {
    return;
  }
  const resubscribed = sessionsIn(broker, changes.withOtherStreamImports);
  broker.imports.apply(
    changes,
    resubscribed.map(({ connection }) => connection.slot),
  );
  broker.internals.renewShadows(changes.withOtherStreamImports);
  for (const account of changes.removed) {
    broker.closeAccount(account);
  }
}

/**
 * Closes the connections of every kind whose peer's key is no longer in `pinned_certs`. Returns how
 * many were closed.
 */
export function closeUnpinned(broker: ReloadingDeps): number {
  const unpinned = [...broker.connections.open].filter(
    ({ connection }) => connection.tls?.matchesPins?.() === false,
  );
  for (const { connection } of unpinned) {
    connection.closeFor(closedReason.tlsHandshakeError);
  }
  return unpinned.length;
}

/** Closes the clients in excess of max_connections, newest first. */
export function closeExcessClients(broker: ReloadingDeps): void {
  const { maxConnections } = broker.limits;
  const surplus = maxConnections >= 0 ? broker.connections.clientCount - maxConnections : 0;
  if (surplus > 0) {
    for (const { connection } of broker.connections.connectedClients().slice(-surplus)) {
      connection.sendViolation(violation.maxConnections);
    }
  }
}

/**
 * Returns the sessions of every kind in these accounts. The list of accounts is usually empty, and
 * then the scan is skipped.
 */
function sessionsIn(
  broker: ReloadingDeps,
  accounts: readonly Account[],
): readonly OpenConnection[] {
  const wanted = new Set<Account | null>(accounts);
  return wanted.size === 0
    ? []
    : [...broker.connections.open].filter(({ session }) => wanted.has(session.account));
}
