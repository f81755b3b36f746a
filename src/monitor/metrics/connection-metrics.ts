// Produces the metrics of accounts, clients and links to other servers.

import { forEachInBatches } from "../../base/gradual.ts";
import { maxOf } from "../../base/lists.ts";
import {
  microsOfNanos,
  microsPerMilli,
  microsPerSecond,
  nanosPerMicro,
  nanosPerSecond,
} from "../../base/time-units.ts";
import type { ConnectionRecord } from "../../broker/connection/connection-record.ts";
import type { AccountTraffic } from "../../system/server-stats.ts";
import type { AccountDetail, GatewayRecord, LeafnodeRecord } from "../server-view.ts";
import { type Column, type Columns, type Labels, labelled } from "./exposition.ts";
import type { Scrape } from "./scrape.ts";
import { windowMetrics } from "./server-metrics.ts";

interface Route {
  readonly serverId: string;
  readonly name: string;
  readonly connections: readonly ConnectionRecord[];
}

const scanBatchSize = 100;

export function* connectionMetrics(scrape: Scrape): Generator<string> {
  yield* clientMetrics(scrape);
  if (scrape.options.accounts) {
    yield* accountMetrics(scrape);
    yield* accountDetailMetrics(scrape);
  }
  yield* routeMetrics(scrape);
  yield* leafnodeMetrics(scrape);
  yield* gatewayMetrics(scrape);
}

function* clientMetrics(scrape: Scrape): Generator<string> {
  const { view, core, exposition, serverLabel } = scrape;
  // nats-server's /connz, from which the exporter takes these values, also lists leaf nodes.
  const leafnodes = Iterator.from(view.leafnodes()).map(({ connection }) => connection);
  const { connections: clients, pacingReceivers = [] } = view.traffic();
  const connections = clients + view.leafnodeCount();
  const help = "Number of client and leaf node connections";
  yield scrape.single(`${core}_connz_num_connections`, help, connections);
  yield scrape.single(`${core}_connz_total`, help, connections);
  yield* windowMetrics(scrape, `${core}_connz`);
  yield* exposition.table(
    "midge_",
    { pacing_receiver: ["A connection that stalls a publisher for most of the time", () => 1] },
    pacingReceivers,
    ({ cid, receiver }) => `${serverLabel},${labelled({ cid: String(cid), receiver })}`,
  );
  if (scrape.options.connections) {
    yield* exposition.table(
      `${core}_connz_`,
      { ...stats, ...times(view.nowNanos()) },
      scrape.limited("connections", view.openConnections()),
      (client) => clientLabels(serverLabel, client),
    );
  } else {
    yield* connectionTotals(scrape, [view.openConnections(), leafnodes]);
  }
}

/**
 * The per-connection series have the same names, so a response has either those or these totals.
 */
function* connectionTotals(
  scrape: Scrape,
  lists: readonly Iterable<ConnectionRecord>[],
): Generator<string> {
  const totals = Object.entries(stats).map(([name, [help, value]]) => ({
    name,
    help,
    value,
    sum: 0,
  }));
  const add = (connection: ConnectionRecord): void => {
    for (const total of totals) {
      total.sum += total.value(connection) ?? 0;
    }
  };
  for (const list of lists) {
    yield* forEachInBatches(list, scanBatchSize, add).map(() => "");
  }
  yield* totals.map(({ name, help, sum }) =>
    scrape.single(`${scrape.core}_connz_${name}`, help, sum),
  );
}

function clientLabels(server: Labels, client: ConnectionRecord): Labels {
  const { account, tls } = client;
  const labels = labelled({
    cid: String(client.id),
    kind: "Client",
    type: client.type,
    ip: client.address,
    port: String(client.port),
    name: client.name,
    name_tag: client.token?.accountName || account,
    account,
    account_id: account,
    lang: client.language,
    version: client.version,
    tls_version: tls?.version ?? "",
    tls_cipher_suite: tls?.cipher ?? "",
  });
  return `${server},${labels}`;
}

/** Columns for any kind of connection, named after the fields of the monitoring endpoints. */
const traffic: Columns<ConnectionRecord> = {
  in_msgs: ["Messages received", (one) => one.received.messages],
  out_msgs: ["Messages sent", (one) => one.sent.messages],
  in_bytes: ["Bytes received", (one) => one.received.bytes],
  out_bytes: ["Bytes sent", (one) => one.sent.bytes],
};

const stats: Columns<ConnectionRecord> = {
  pending_bytes: ["Bytes waiting to be sent", (one) => one.pendingBytes],
  subscriptions: ["Subscriptions", (one) => one.subscriptions],
  ...traffic,
};

function times(nowNanos: bigint): Columns<ConnectionRecord> {
  const nowMicros = microsOfNanos(nowNanos);
  const millis = (micros: number): number => Math.trunc(micros / microsPerMilli);
  return {
    start: [
      "Connection start time, in milliseconds since the Unix epoch",
      (one) => millis(one.startMicros),
    ],
    last_activity: [
      "Time of last activity, in milliseconds since the Unix epoch",
      (one) => millis(one.lastActivityMicros),
    ],
    rtt: ["Round-trip time in microseconds", (one) => one.rttNanos / nanosPerMicro],
    uptime: ["Connection uptime in milliseconds", (one) => millis(nowMicros - one.startMicros)],
    idle: [
      "Time since last activity, in milliseconds",
      (one) => millis(nowMicros - one.lastActivityMicros),
    ],
  };
}

/** Accounts without connections are omitted, as in /accstatz. */
function* accountMetrics(scrape: Scrape): Generator<string> {
  const { view, core, exposition, serverLabel } = scrape;
  const accounts = Iterator.from(view.accountNames()).map((name) => {
    const used = view.accountTraffic(name);
    return used && used.connections + used.leafnodes > 0 ? used : null;
  });
  yield* exposition.table<AccountTraffic>(
    `${core}_accstatz_`,
    {
      current_connections: ["Number of client connections", (one) => one.connections],
      total_connections: [
        "Number of client and leaf node connections",
        (one) => one.connections + one.leafnodes,
      ],
      subscriptions: ["Subscriptions", (one) => one.subscriptions],
      leaf_nodes: ["Number of leaf node connections", (one) => one.leafnodes],
      sent_messages: ["Messages sent", (one) => one.sent.messages],
      sent_bytes: ["Bytes sent", (one) => one.sent.bytes],
      received_messages: ["Messages received", (one) => one.received.messages],
      received_bytes: ["Bytes received", (one) => one.received.bytes],
      slow_consumers: ["Clients disconnected as slow consumers", (one) => one.slowConsumers],
    },
    scrape.limited("accounts", accounts),
    ({ name }) => `${serverLabel},${scrape.accountLabels(name)}`,
  );
}

/** Covers all accounts, as /accountz does. */
function* accountDetailMetrics(scrape: Scrape): Generator<string> {
  const { view, core, exposition, serverLabel } = scrape;
  const accounts = Iterator.from(view.accountNames()).map((name) => view.account(name) ?? null);
  yield* exposition.table<AccountDetail>(
    `${core}_accountz_`,
    {
      client_connections: ["Client connections", (one) => one.traffic.connections],
      leafnode_connections: ["Leaf node connections", (one) => one.traffic.leafnodes],
      subscriptions: ["Subscriptions", (one) => one.traffic.subscriptions],
      is_system: ["1 for the system account", (one) => Number(one.isSystem)],
      jetstream_enabled: ["1 if the account has JetStream", (one) => Number(one.hasJetStream)],
    },
    scrape.limited("account details", accounts),
    ({ traffic: { name }, token }) =>
      `${serverLabel},${labelled({ account_id: name, account_name: token?.name || name })}`,
  );
}

/**
 * All route connections to one server form one row, so that its series stay the same when
 * connections are replaced.
 */
function* routeMetrics(scrape: Scrape): Generator<string> {
  const { view, core, exposition, serverLabel } = scrape;
  const routes = view.routes();
  const servers = Map.groupBy(routes, ({ serverId }) => serverId);
  const rows = Array.from(servers, ([serverId, records]): Route => {
    const connections = records.map(({ connection }) => connection);
    return { serverId, name: connections[0]?.name ?? "", connections };
  });
  const missing = (kind: string): number =>
    view.missingLinks().filter((link) => link.kind === kind).length;
  yield scrape.single(`${core}_routez_num_routes`, "Number of route connections", routes.length);
  yield scrape.single(
    "midge_missing_routes",
    "Servers that are known to be up but are missing route connections to this server",
    missing("route"),
  );
  yield scrape.single(
    "midge_missing_gateways",
    "Clusters that are known to be up but have no outbound gateway from this server",
    missing("gateway"),
  );
  yield* exposition.table<Route>(
    "midge_route_",
    {
      ...summed(stats, (route: Route) => route.connections),
      rtt_seconds: [
        "Highest round-trip time of the route connections to the server",
        ({ connections }) => maxOf(connections.map(({ rttNanos }) => rttNanos)) / nanosPerSecond,
      ],
    },
    scrape.limited("routes", rows),
    ({ name, serverId }) => `${serverLabel},${labelled({ remote_name: name || serverId })}`,
  );
}

function* leafnodeMetrics(scrape: Scrape): Generator<string> {
  const { view, core, exposition, serverLabel } = scrape;
  const help = "Number of connections to leaf nodes and hubs";
  yield scrape.single(`${core}_leafz_conn_nodes_total`, help, view.leafnodeCount());
  yield* exposition.table<LeafnodeRecord>(
    `${core}_leafz_`,
    {
      info: ["Always 1; the labels describe the leaf node connection", () => 1],
      conn_rtt: ["Round-trip time in seconds", (one) => one.connection.rttNanos / nanosPerSecond],
      ...summed(traffic, (leafnode: LeafnodeRecord) => [leafnode.connection], "conn_"),
      conn_subscriptions_total: ["Subscriptions", (one) => one.connection.subscriptions],
    },
    scrape.limited("leafnodes", view.leafnodes()),
    ({ connection: { account, address: ip, port, name } }) => {
      const peerLabels = { ip, port: String(port), name };
      return `${serverLabel},${labelled({ account, account_id: account, ...peerLabels })}`;
    },
  );
}

/** Adapts the columns of a connection to a link, by summing over the link's connections. */
function summed<Link>(
  columns: Columns<ConnectionRecord>,
  connectionsOf: (link: Link) => readonly ConnectionRecord[],
  prefix = "",
): Columns<Link> {
  return Object.fromEntries(
    Object.entries(columns).map(([name, [help, value]]): [string, Column<Link>] => [
      prefix + name,
      [help, (link) => connectionsOf(link).reduce((sum, one) => sum + (value(one) ?? 0), 0)],
    ]),
  );
}

function* gatewayMetrics(scrape: Scrape): Generator<string> {
  const gateways = scrape.view.gateways();
  if (gateways !== null) {
    const { name, outbound, inbound } = gateways;
    yield* gatewaysOf(scrape, "outbound", name, outbound);
    yield* gatewaysOf(scrape, "inbound", name, inbound);
  }
}

function* gatewaysOf(
  scrape: Scrape,
  direction: "outbound" | "inbound",
  ownName: string,
  gateways: readonly GatewayRecord[],
): Generator<string> {
  const { view, core, exposition, serverLabel } = scrape;
  const nowMicros = microsOfNanos(view.nowNanos());
  const seconds = (micros: number): number => micros / microsPerSecond;
  const columns: Columns<ConnectionRecord> = {
    start_time_seconds: [
      "Connection start time, in seconds since the Unix epoch",
      (one) => seconds(one.startMicros),
    ],
    last_activity_seconds: [
      "Time of last activity, in seconds since the Unix epoch",
      (one) => seconds(one.lastActivityMicros),
    ],
    uptime_seconds: ["Connection uptime in seconds", (one) => seconds(nowMicros - one.startMicros)],
    idle_seconds: [
      "Time since last activity, in seconds",
      (one) => seconds(nowMicros - one.lastActivityMicros),
    ],
    rtt: ["Round-trip time in seconds", (one) => one.rttNanos / nanosPerSecond],
    ...stats,
  };
  yield* exposition.table<GatewayRecord>(
    `${core}_gatewayz_${direction}_gateway_`,
    {
      configured: [
        "1 if the gateway is listed in the configuration",
        (one) => Number(one.isConfigured),
      ],
      ...summed(columns, (gateway: GatewayRecord) => [gateway.connection], "conn_"),
    },
    scrape.limited(`${direction} gateways`, gateways),
    ({ connection, cluster: remote }) => {
      const names = { gateway_name: ownName, remote_gateway_name: remote };
      return `${serverLabel},${labelled({ cid: String(connection.id), ...names })}`;
    },
  );
}
