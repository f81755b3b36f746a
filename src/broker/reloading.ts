// Applies changes of accounts, users and limits to the open connections, in the order that keeps the fabric consistent. The
// decision about each session is made in src/broker/admission/.

import type { Account } from "../accounts/account.ts";
import type { AccountChanges } from "../accounts/account-registry.ts";
import type { Authenticator } from "../auth/authenticator.ts";
import { closedReason } from "../protocol/closed-reason.ts";
import { violation } from "../protocol/violation.ts";
import type { Broker } from "./broker.ts";
import type { OpenConnection } from "./connection/connection-registry.ts";

/** `former` accepted the open connections; the broker already has the new authenticator. */
export function renewTenancy(
  broker: Broker,
  former: Authenticator,
  changes: AccountChanges | null,
): void {
  openAdded(broker, changes);
  broker.admissions.review(former);
  expire(broker, changes);
  reroute(broker, changes);
  broker.admissions.closeBeyondLimits();
}

/** Accounts were added, changed or removed, while all credentials stay valid. */
export function renewAccounts(broker: Broker, changes: AccountChanges): void {
  openAdded(broker, changes);
  expire(broker, changes);
  const changed = new Set([...changes.changed, ...changes.rerouted]);
  if (changed.size > 0) {
    broker.admissions.renewSlots(changed);
  }
  reroute(broker, changes);
  if (changed.size > 0) {
    broker.admissions.closeBeyondLimits(changed);
  }
}

function openAdded(broker: Broker, changes: AccountChanges | null): void {
  for (const account of changes?.added ?? []) {
    broker.openAccount(account);
  }
}

/** Nobody stays in an account that is gone. */
function expire(broker: Broker, changes: AccountChanges | null): void {
  for (const { connection } of sessionsIn(broker, changes?.removed ?? [])) {
    connection.sendViolation(violation.accountExpired);
  }
}

/** What accounts take from each other is made anew, and who is gone leaves the fabric. */
function reroute(broker: Broker, changes: AccountChanges | null): void {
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

/** Closes the connections of every kind whose peer's key is no longer in `pinned_certs`. Returns how many were closed. */
export function closeUnpinned(broker: Broker): number {
  const unpinned = [...broker.connections.open].filter(
    ({ connection }) => connection.tls?.matchesPins?.() === false,
  );
  for (const { connection } of unpinned) {
    connection.closeFor(closedReason.tlsHandshakeError);
  }
  return unpinned.length;
}

/** The latest go first. */
export function closeSurplus(broker: Broker): void {
  const { maxConnections } = broker.limits;
  const surplus = maxConnections > 0 ? broker.connections.clientCount - maxConnections : 0;
  if (surplus > 0) {
    for (const { connection } of [...broker.connections.clients].slice(-surplus)) {
      connection.sendViolation(violation.maxConnections);
    }
  }
}

/** Of an account that has more clients, those on other servers counted, than it may have: the newest go. */
export function closeAccountSurplus(broker: Broker, account: Account): void {
  const { maxConnections } = account.limits;
  const surplus = account.connections + account.clientsElsewhere - maxConnections;
  if (maxConnections < 0 || surplus <= 0) {
    return;
  }
  const own = [...broker.connections.clients].filter(
    ({ session }) => session.account === account && session.isAnnounced,
  );
  for (const { connection } of own.slice(-surplus)) {
    connection.sendViolation(violation.maxAccountConnections);
  }
}

/** Of every kind. Most changes are of accounts that nobody uses yet: then nobody is looked at. */
function sessionsIn(broker: Broker, accounts: readonly Account[]): readonly OpenConnection[] {
  const wanted = new Set<Account | null>(accounts);
  return wanted.size === 0
    ? []
    : [...broker.connections.open].filter(({ session }) => wanted.has(session.account));
}
