// Carries a reload to what is connected: accounts come and go, users lose what they may no longer do, and those who may
// no longer be here are told and closed. What changed in the configuration others have worked out.

import type { Account } from "../accounts/account.ts";
import type { AccountChanges } from "../accounts/account-registry.ts";
import type { Authenticator } from "../auth/authenticator.ts";
import { claimText } from "../auth/claim.ts";
import { closedReason } from "../protocol/closed-reason.ts";
import { violation } from "../protocol/violation.ts";
import { stayingFault } from "./account-limits.ts";
import type { Broker } from "./broker.ts";
import type { OpenClient, OpenConnection } from "./connection/connection-registry.ts";

/** `former` let in those who are connected; the broker obeys another authenticator already. */
export function renewTenancy(
  broker: Broker,
  former: Authenticator,
  changes: AccountChanges | null,
): void {
  openAdded(broker, changes);
  for (const client of [...broker.connections.clients]) {
    const { session } = client;
    const { connectionType } = session;
    renew(client, broker.authenticator.for(connectionType), former.for(connectionType));
    session.judgeAgain();
  }
  expire(broker, changes);
  reroute(broker, changes);
  closeBeyondAccountLimits(broker);
}

/** What the tokens of accounts say of their users changed: some must go, others may do other things. */
export function renewTokenUsers(broker: Broker, accounts: ReadonlySet<Account>): void {
  for (const { connection, session } of [...broker.connections.clients]) {
    const { identity, connectionType } = session;
    if (identity === null || !accounts.has(session.account)) {
      continue;
    }
    const authenticator = broker.authenticator.for(connectionType);
    const verdict = authenticator.renewedByToken(identity, session.authClient);
    if (verdict?.ok === false) {
      connection.tell(verdict.refusal.violation);
    } else if (verdict !== null) {
      session.renew(verdict.value);
      const { subscriptions } = broker.fabric.slotCounters(connection.slot);
      const { maxSubscriptions } = broker.limits;
      const fault = stayingFault(session.limits, { earlier: 0, subscriptions, maxSubscriptions });
      if (fault !== null) {
        session.exceed(session.account, fault);
      }
    }
  }
}

/** Accounts came, changed and went while everybody's credentials stand. */
export function renewAccounts(broker: Broker, changes: AccountChanges): void {
  openAdded(broker, changes);
  expire(broker, changes);
  const changed = new Set([...changes.changed, ...changes.rerouted]);
  if (changed.size > 0) {
    for (const { session } of [...broker.connections.clients]) {
      if (changed.has(session.account)) {
        session.renew(null);
      }
    }
  }
  reroute(broker, changes);
  if (changed.size > 0) {
    closeBeyondAccountLimits(broker);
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
    connection.tell(violation.accountExpired);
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

/** Of an account with too many connections the latest go, and everywhere those with too many subscriptions. */
function closeBeyondAccountLimits(broker: Broker): void {
  const { maxSubscriptions } = broker.limits;
  const counts = new Map<Account, number>();
  for (const { connection, session } of [...broker.connections.clients]) {
    const { account } = session;
    const earlier = counts.get(account) ?? 0;
    const { subscriptions } = broker.fabric.slotCounters(connection.slot);
    const fault = stayingFault(session.limits, { earlier, subscriptions, maxSubscriptions });
    if (fault === null) {
      counts.set(account, earlier + 1);
    } else {
      session.exceed(account, fault);
    }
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
      connection.tell(violation.maxConnections);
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
    connection.tell(violation.maxAccountConnections);
  }
}

function renew(
  { connection, session }: OpenClient,
  authenticator: Authenticator,
  former: Authenticator,
): void {
  const { identity } = session;
  if (identity === null) {
    if (authenticator.isRequired && session.isOpenToAll) {
      session.refuse("authentication error");
    } else {
      session.renew(null);
    }
    return;
  }
  if (!authenticator.trustsProxyOf(session.authClient)) {
    session.refuse("authentication error", violation.proxyNotTrusted);
    return;
  }
  const byToken = authenticator.renewedByToken(identity, session.authClient);
  if (byToken !== null) {
    // Tokens are none of what a configuration file changes.
    session.renew(byToken.ok ? byToken.value : identity);
    return;
  }
  const now = authenticator.renewed(identity, former, session.gaveCredentials, session.authClient);
  if (now === null) {
    const { claim } = identity;
    const whose = claim.kind === "none" ? "" : ` - ${claimText(claim)}`;
    session.refuse(`authentication error${whose}`);
  } else if (now.account !== session.account.name) {
    // Elsewhere it would have other subscriptions: it must come again.
    connection.closeFor(closedReason.clientClosed);
  } else {
    session.renew(now);
  }
}

/** Of every kind. Most changes are of accounts that nobody uses yet: then nobody is looked at. */
function sessionsIn(broker: Broker, accounts: readonly Account[]): readonly OpenConnection[] {
  const wanted = new Set<Account | null>(accounts);
  return wanted.size === 0
    ? []
    : [...broker.connections.open].filter(({ session }) => wanted.has(session.account));
}
