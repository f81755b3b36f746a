// Renders /gatewayz: the inbound and outbound connections to other clusters, and each account's
// interest there.

import { omitEmpty } from "../../formats/go-json.ts";
import { goDuration, goTime, goUptime } from "../../formats/go-time.ts";
import type { AccountInterest, GatewayRecord, ServerView } from "../server-view.ts";
import { connectionStats, type SubscriptionListing, security, subscriptionBody } from "./connz.ts";

/**
 * Gateways are always in interest-only mode. Tools expect this mode's name, and the threshold at
 * which it used to be switched on.
 */
const interestMode = { interest_mode: "Interest-Only", interest_only_threshold: 1000 };

export interface GatewayzOptions {
  /** "" selects all clusters. */
  readonly cluster: string;
  readonly showsAccounts: boolean;
  /** "" selects all accounts. */
  readonly account: string;
  readonly subscriptions: SubscriptionListing;
}

export function gatewayz(view: ServerView, options: GatewayzOptions): object {
  const gateways = view.gateways();
  const head = { server_id: view.identity().id, now: goTime(view.nowNanos()) };
  if (gateways === null) {
    return { ...head, outbound_gateways: {}, inbound_gateways: {} };
  }
  const { cluster: wanted } = options;
  const isWanted = ({ cluster }: GatewayRecord): boolean => wanted === "" || cluster === wanted;
  const outbound = gateways.outbound.filter(isWanted);
  const inbound = gateways.inbound.filter(isWanted);
  const names = [...new Set(inbound.map(({ cluster }) => cluster))];
  const toBody = (gateway: GatewayRecord): object => gatewayBody(view, gateway, options);
  return {
    ...head,
    name: gateways.name,
    host: gateways.host,
    port: gateways.port,
    outbound_gateways:
      wanted !== "" && outbound.length === 0
        ? null
        : Object.fromEntries(outbound.map((gateway) => [gateway.cluster, toBody(gateway)])),
    inbound_gateways: Object.fromEntries(
      names.map((name) => [name, inbound.filter(({ cluster }) => cluster === name).map(toBody)]),
    ),
  };
}

function gatewayBody(view: ServerView, gateway: GatewayRecord, options: GatewayzOptions): object {
  const { connection, systemConnection, isConfigured, serverId } = gateway;
  const now = view.nowNanos();
  const showsAccounts = options.showsAccounts || options.account !== "";
  const accounts = showsAccounts ? gateway.interest(options.account) : [];
  return {
    configured: isConfigured,
    connection: connectionBody(connection, serverId, now),
    system_connection: systemConnection && connectionBody(systemConnection, serverId, now),
    accounts: omitEmpty(accounts.map((account) => accountBody(account, connection.id, options))),
  };
}

function connectionBody(
  connection: GatewayRecord["connection"],
  serverId: string,
  now: bigint,
): object {
  return {
    cid: connection.id,
    kind: "Gateway",
    ip: connection.address,
    port: connection.port,
    start: goTime(connection.startNanos),
    last_activity: goTime(connection.lastActivityNanos),
    rtt: connection.rttNanos === 0 ? undefined : goDuration(connection.rttNanos),
    uptime: goUptime(now - connection.startNanos),
    idle: goUptime(now - connection.lastActivityNanos),
    ...connectionStats({ ...connection, name: serverId }),
    ...security(connection, false),
  };
}

function accountBody(
  { name, subscriptions }: AccountInterest,
  connectionId: number,
  { subscriptions: toBody }: GatewayzOptions,
): object {
  return {
    name,
    ...interestMode,
    num_subs: omitEmpty(subscriptions.length),
    num_queue_subs: omitEmpty(subscriptions.filter(({ queue }) => queue !== "").length),
    subscriptions_list:
      toBody === "names" ? omitEmpty(subscriptions.map(({ subject }) => subject)) : undefined,
    subscriptions_list_detail:
      toBody === "detail"
        ? omitEmpty(
            subscriptions.map((one) => subscriptionBody({ ...one, max: 0 }, "", connectionId)),
          )
        : undefined,
  };
}
