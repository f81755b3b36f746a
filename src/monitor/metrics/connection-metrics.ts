// Produces the metrics of accounts, clients and links to other servers.

import { readableText } from "../../base/byte-text.ts";
import { maxOf } from "../../base/lists.ts";
import { bigNanosPerMilli, nanosPerMicro, nanosPerSecond } from "../../base/time-units.ts";
import type { ConnectionRecord } from "../../broker/connection/connection-record.ts";
import type { AccountTraffic } from "../../system/server-stats.ts";
import type { AccountDetail, GatewayRecord, LeafnodeRecord } from "../server-view.ts";
import { type Column, type Labels, labelled } from "./exposition.ts";
import type { Scrape } from "./scrape.ts";
import { windowColumns } from "./server-metrics.ts";

interface Route {
  readonly serverId: string;
  readonly name: string;
  readonly connections: readonly ConnectionRecord[];
}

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
  const leafnodes = view.leafnodes().map(({ connection }) => connection);
  const connections = view.traffic().connections + leafnodes.length;
  const column = (name: string): Column<void> => ({
    name: `${core}_connz_${name}`,
    help: "Number of client and leaf node connections",
    value: () => connections,
  });
  const columns = [column("num_connections"), column("total"), ...windowColumns(`${core}_connz`)];
  yield* exposition.numbers(columns, serverLabel);
  if (scrape.options.connections) {
    const now = view.nowNanos();
    yield* exposition.table(
      [...stats(`${core}_connz_`), ...times(`${core}_connz_`, now)],
      scrape.limited("connections", view.openConnections()),
      (client) => clientLabels(serverLabel, client),
    );
  } else {
    yield* connectionTotals(scrape, [view.openConnections(), leafnodes]);
  }
}

/** The per-connection series have the same names, so a response has either those or these totals. */
function* connectionTotals(
  { core, exposition, serverLabel }: Scrape,
  lists: readonly Iterable<ConnectionRecord>[],
): Generator<string> {
  const totals = stats(`${core}_connz_`).map((column) => ({ column, sum: 0 }));
  for (const list of lists) {
    for (const connection of list) {
      for (const total of totals) {
        total.sum += total.column.value(connection) ?? 0;
      }
      yield "";
    }
  }
  const columns = totals.map(({ column, sum }) => ({ ...column, value: () => sum }));
  yield* exposition.numbers(columns, serverLabel);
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
function stats(prefix: string): readonly Column<ConnectionRecord>[] {
  return [
    {
      name: `${prefix}pending_bytes`,
      help: "Bytes waiting to be sent",
      value: (one) => one.pendingBytes,
    },
    { name: `${prefix}subscriptions`, help: "Subscriptions", value: (one) => one.subscriptions },
    ...traffic(prefix),
  ];
}

function traffic(prefix: string): readonly Column<ConnectionRecord>[] {
  return [
    { name: `${prefix}in_msgs`, help: "Messages received", value: (one) => one.received.messages },
    { name: `${prefix}out_msgs`, help: "Messages sent", value: (one) => one.sent.messages },
    { name: `${prefix}in_bytes`, help: "Bytes received", value: (one) => one.received.bytes },
    { name: `${prefix}out_bytes`, help: "Bytes sent", value: (one) => one.sent.bytes },
  ];
}

function times(prefix: string, now: bigint): readonly Column<ConnectionRecord>[] {
  const millis = (nanos: bigint): number => Number(nanos / bigNanosPerMilli);
  return [
    {
      name: `${prefix}start`,
      help: "Connection start time, in milliseconds since the Unix epoch",
      value: (one) => millis(one.startNanos),
    },
    {
      name: `${prefix}last_activity`,
      help: "Time of last activity, in milliseconds since the Unix epoch",
      value: (one) => millis(one.lastActivityNanos),
    },
    {
      name: `${prefix}rtt`,
      help: "Round-trip time in microseconds",
      value: (one) => one.rttNanos / nanosPerMicro,
    },
    {
      name: `${prefix}uptime`,
      help: "Connection uptime in milliseconds",
      value: (one) => millis(now - one.startNanos),
    },
    {
      name: `${prefix}idle`,
      help: "Time since last activity, in milliseconds",
      value: (one) => millis(now - one.lastActivityNanos),
    },
  ];
}

/** Accounts without connections are omitted, as in /accstatz. */
function* accountMetrics(scrape: Scrape): Generator<string> {
  const { view, core, exposition, serverLabel } = scrape;
  const column = (
    name: string,
    help: string,
    value: (account: AccountTraffic) => number,
  ): Column<AccountTraffic> => ({ name: `${core}_accstatz_${name}`, help, value });
  const accounts = Iterator.from(view.accountNames()).map((name) => {
    const used = view.accountTraffic(name);
    return used && used.connections + used.leafnodes > 0 ? used : null;
  });
  yield* exposition.table(
    [
      column("current_connections", "Number of client connections", (one) => one.connections),
      column(
        "total_connections",
        "Number of client and leaf node connections",
        (one) => one.connections + one.leafnodes,
      ),
      column("subscriptions", "Subscriptions", (one) => one.subscriptions),
      column("leaf_nodes", "Number of leaf node connections", (one) => one.leafnodes),
      column("sent_messages", "Messages sent", (one) => one.sent.messages),
      column("sent_bytes", "Bytes sent", (one) => one.sent.bytes),
      column("received_messages", "Messages received", (one) => one.received.messages),
      column("received_bytes", "Bytes received", (one) => one.received.bytes),
      column(
        "slow_consumers",
        "Clients disconnected as slow consumers",
        (one) => one.slowConsumers,
      ),
    ],
    scrape.limited("accounts", accounts),
    ({ name }) => `${serverLabel},${scrape.accountLabels(name)}`,
  );
}

/** Covers all accounts, as /accountz does. */
function* accountDetailMetrics(scrape: Scrape): Generator<string> {
  const { view, core, exposition, serverLabel } = scrape;
  const column = (
    name: string,
    help: string,
    value: (account: AccountDetail) => number | boolean,
  ): Column<AccountDetail> => ({
    name: `${core}_accountz_${name}`,
    help,
    value: (account) => Number(value(account)),
  });
  const accounts = Iterator.from(view.accountNames()).map((name) => view.account(name) ?? null);
  yield* exposition.table(
    [
      column("client_connections", "Client connections", (one) => one.traffic.connections),
      column("leafnode_connections", "Leaf node connections", (one) => one.traffic.leafnodes),
      column("subscriptions", "Subscriptions", (one) => one.traffic.subscriptions),
      column("is_system", "1 for the system account", (one) => one.isSystem),
      column("jetstream_enabled", "1 if the account has JetStream", (one) => one.hasJetStream),
    ],
    scrape.limited("account details", accounts),
    ({ traffic: { name }, token }) =>
      `${serverLabel},${labelled({ account_id: name, account_name: token?.name || name })}`,
  );
}

/** All route connections to one server form one row, so that its series stay the same when connections are replaced. */
function* routeMetrics(scrape: Scrape): Generator<string> {
  const { view, core, exposition, serverLabel } = scrape;
  const routes = view.routes();
  const servers = Map.groupBy(routes, ({ serverId }) => serverId);
  const rows = Array.from(servers, ([serverId, records]): Route => {
    const connections = records.map(({ connection }) => connection);
    return { serverId, name: connections[0]?.name ?? "", connections };
  });
  const count: Column<void> = {
    name: `${core}_routez_num_routes`,
    help: "Number of route connections",
    value: () => routes.length,
  };
  const missing = (kind: string, help: string): Column<void> => ({
    name: `midge_missing_${kind}s`,
    help,
    value: () => view.missingLinks().filter((link) => link.kind === kind).length,
  });
  yield* exposition.numbers(
    [
      count,
      missing(
        "route",
        "Servers that are known to be up but are missing route connections to this server",
      ),
      missing(
        "gateway",
        "Clusters that are known to be up but have no outbound gateway from this server",
      ),
    ],
    serverLabel,
  );
  const summed = ({ value, ...family }: Column<ConnectionRecord>): Column<Route> => ({
    ...family,
    value: ({ connections }) => connections.reduce((sum, one) => sum + (value(one) ?? 0), 0),
  });
  yield* exposition.table<Route>(
    [
      ...stats("midge_route_").map(summed),
      {
        name: "midge_route_rtt_seconds",
        help: "Highest round-trip time of the route connections to the server",
        value: ({ connections }) =>
          maxOf(connections.map(({ rttNanos }) => rttNanos)) / nanosPerSecond,
      },
    ],
    scrape.limited("routes", rows),
    ({ name, serverId }) => `${serverLabel},${labelled({ remote_name: name || serverId })}`,
  );
}

function* leafnodeMetrics(scrape: Scrape): Generator<string> {
  const { view, core, exposition, serverLabel } = scrape;
  const leafnodes = view.leafnodes();
  const count: Column<void> = {
    name: `${core}_leafz_conn_nodes_total`,
    help: "Number of connections to leaf nodes and hubs",
    value: () => leafnodes.length,
  };
  yield* exposition.numbers([count], serverLabel);
  yield* exposition.table<LeafnodeRecord>(
    [
      {
        name: `${core}_leafz_info`,
        help: "Always 1; the labels describe the leaf node connection",
        value: () => 1,
      },
      {
        name: `${core}_leafz_conn_rtt`,
        help: "Round-trip time in seconds",
        value: ({ connection }) => connection.rttNanos / nanosPerSecond,
      },
      ...traffic(`${core}_leafz_conn_`).map(ofLink),
      {
        name: `${core}_leafz_conn_subscriptions_total`,
        help: "Subscriptions",
        value: ({ connection }) => connection.subscriptions,
      },
    ],
    scrape.limited("leafnodes", leafnodes),
    ({ connection: { account, address: ip, port, name } }) => {
      const peerLabels = { ip, port: String(port), name: readableText(name) };
      return `${serverLabel},${labelled({ account, account_id: account, ...peerLabels })}`;
    },
  );
}

function ofLink({
  value,
  ...family
}: Column<ConnectionRecord>): Column<{ readonly connection: ConnectionRecord }> {
  return { ...family, value: ({ connection }) => value(connection) };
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
  const prefix = `${core}_gatewayz_${direction}_gateway_`;
  const now = view.nowNanos();
  const seconds = (
    name: string,
    help: string,
    nanos: (connection: ConnectionRecord) => bigint | number,
  ): Column<GatewayRecord> => ({
    name: `${prefix}conn_${name}`,
    help,
    value: ({ connection }) => Number(nanos(connection)) / nanosPerSecond,
  });
  yield* exposition.table<GatewayRecord>(
    [
      {
        name: `${prefix}configured`,
        help: "1 if the gateway is listed in the configuration",
        value: ({ isConfigured }) => Number(isConfigured),
      },
      seconds(
        "start_time_seconds",
        "Connection start time, in seconds since the Unix epoch",
        ({ startNanos }) => startNanos,
      ),
      seconds(
        "last_activity_seconds",
        "Time of last activity, in seconds since the Unix epoch",
        (one) => one.lastActivityNanos,
      ),
      seconds(
        "uptime_seconds",
        "Connection uptime in seconds",
        ({ startNanos }) => now - startNanos,
      ),
      seconds(
        "idle_seconds",
        "Time since last activity, in seconds",
        (one) => now - one.lastActivityNanos,
      ),
      seconds("rtt", "Round-trip time in seconds", ({ rttNanos }) => rttNanos),
      ...stats(`${prefix}conn_`).map(ofLink),
    ],
    scrape.limited(`${direction} gateways`, gateways),
    ({ connection, cluster: remote }) => {
      const names = { gateway_name: ownName, remote_gateway_name: remote };
      return `${serverLabel},${labelled({ cid: String(connection.id), ...names })}`;
    },
  );
}
