// Publishes each account's connection count as a system event: on every change, every 30 seconds
// while it has connections, and on request. The global account's count is not announced.

import { globalAccountName } from "../accounts/account-registry.ts";
import { PendingTable } from "../base/pending-table.ts";
import { Timer } from "../base/timer.ts";
import type { MessageCount } from "../broker/connection/connection-record.ts";
import { noTraffic } from "../broker/connection/link-share.ts";
import { goJson } from "../formats/go-json.ts";
import { goTime } from "../formats/go-time.ts";
import { accountField } from "../protocol/account-field.ts";
import type { SystemParts } from "./replies.ts";
import type { AccountTraffic } from "./server-stats.ts";

const heartbeatMillis = 30_000;
/** Gives the subscriptions of a new server time to arrive, and serves several servers at once. */
const newServerDelayMillis = 250;
const eventType = "io.nats.server.advisory.v1.account_connections";

export type AccountCountDeps = Omit<SystemParts, "replies">;

export class AccountCounts implements Disposable {
  readonly #deps: AccountCountDeps;
  readonly #heartbeats = new PendingTable<string, true>();
  readonly #newServerTimer = new Timer();

  constructor(deps: AccountCountDeps) {
    this.#deps = deps;
  }

  [Symbol.dispose](): void {
    this.#heartbeats.takeAll();
    this.#newServerTimer.close();
  }

  /**
   * A new server may have admitted clients before it could ask for the counts of these accounts.
   */
  announceToNewServer(accounts: () => Iterable<string>): void {
    this.#newServerTimer.ensure(this.#deps.timers, newServerDelayMillis, () => {
      for (const account of accounts()) {
        this.announceChange(account);
      }
    });
  }

  /** Called when the account's connection count changes or its heartbeat is due. */
  announceChange(account: string): void {
    if (account !== globalAccountName) {
      this.announce(account, [
        `$SYS.SERVER.ACCOUNT.${accountField(account)}.CONNS`,
        `$SYS.ACCOUNT.${accountField(account)}.SERVER.CONNS`,
      ]);
    }
  }

  /** Makes older servers in other clusters switch the account to interest-only mode. */
  announceLeafnode(account: string): void {
    const { channel, stamps } = this.#deps;
    const subject = `$SYS.ACCOUNT.${accountField(account)}.LEAFNODE.CONNECT`;
    channel.publish(subject, goJson({ server: stamps.next(), acc: account }));
  }

  announce(account: string, subjects: readonly string[]): void {
    const { channel, stamps, ids, view, clock } = this.#deps;
    const traffic = view.accountTraffic(account);
    if (!traffic) {
      return;
    }
    this.#arm(account, traffic.connections + traffic.leafnodes > 0);
    const subscribed = subjects.filter((subject) => channel.hasInterest(subject));
    if (subscribed.length === 0) {
      return;
    }
    const head = { type: eventType, id: ids.next(), timestamp: goTime(clock.wallNanos()) };
    for (const subject of subscribed) {
      const body = { ...head, server: stamps.next(), ...accountCountBody(traffic) };
      channel.publish(subject, goJson(body));
    }
  }

  #arm(account: string, isWanted: boolean): void {
    this.#heartbeats.take(account);
    if (isWanted) {
      const announce = (): void => this.announceChange(account);
      this.#heartbeats.add(account, true, this.#deps.timers, heartbeatMillis, announce);
    }
  }
}

/** Shared by the events and the account monitoring endpoints. */
export function accountCountBody(traffic: AccountTraffic): object {
  const gateways = traffic.carriedBy?.("gateways") ?? noTraffic;
  const routes = traffic.carriedBy?.("routes") ?? noTraffic;
  const leafs = traffic.carriedBy?.("leafs") ?? noTraffic;
  return {
    acc: traffic.name,
    name: traffic.nameTag,
    conns: traffic.connections,
    leafnodes: traffic.leafnodes,
    total_conns: traffic.connections + traffic.leafnodes,
    num_subscriptions: traffic.subscriptions,
    sent: countWithLinks(traffic.sent, gateways.sent, routes.sent, leafs.sent),
    received: countWithLinks(traffic.received, gateways.received, routes.received, leafs.received),
    slow_consumers: traffic.slowConsumers,
  };
}

export function countOf(count: MessageCount): object {
  return { msgs: count.messages, bytes: count.bytes };
}

function countWithLinks(
  all: MessageCount,
  gateways: MessageCount,
  routes: MessageCount,
  leafs: MessageCount,
): object {
  return {
    msgs: all.messages,
    bytes: all.bytes,
    gateways: countOf(gateways),
    routes: countOf(routes),
    leafs: countOf(leafs),
  };
}
