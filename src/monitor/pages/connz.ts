// Renders /connz: open and closed connections, filtered, sorted and paginated.

import { globalAccountName } from "../../accounts/account-registry.ts";
import { FirstInOrder } from "../../base/first-in-order.ts";
import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import { accepted, refused } from "../../base/result.ts";
import { nanosPerMilli } from "../../base/time-units.ts";
import type {
  ClosedConnectionRecord,
  ConnectionRecord,
  SubscriptionRecord,
} from "../../broker/connection/connection-record.ts";
import { subjectText } from "../../formats/distinguished-name.ts";
import { omitEmpty } from "../../formats/go-json.ts";
import { goDuration, goTime, goUptime } from "../../formats/go-time.ts";
import { GradualList, GradualValue } from "../../formats/gradual-json.ts";
import { collide } from "../../subjects/overlap.ts";
import { roundedRttNanos } from "../../system/events.ts";
import type { ServerView } from "../server-view.ts";
import type { PageResult } from "./page-result.ts";
import { type Window, windowOf } from "./window.ts";

const everySubject = ">";
const gradualFrom = 200;
const scanBatchSize = 100;

export type SubscriptionListing = "none" | "names" | "detail";
export type ConnectionState = "open" | "closed" | "any";

export interface ConnzOptions {
  /** "" sorts by connection id. */
  readonly sort: string;
  readonly auth: boolean;
  readonly subscriptions: SubscriptionListing;
  readonly offset: number;
  readonly limit: number;
  /** 0 selects all connections. */
  readonly connectionId: number;
  readonly mqttClient: string;
  readonly state: ConnectionState;
  readonly user: string;
  readonly account: string;
  readonly filterSubject: string;
}

/** An open or a closed connection. */
export type Listed = ConnectionRecord | ClosedConnectionRecord;

/** Connections are sorted by `key`, ascending if `direction` is 1 and descending if it is -1. */
export interface ConnectionOrder {
  readonly key: (connection: Listed) => number | bigint | string;
  readonly direction: 1 | -1;
}

/** The sort orders. Ties are listed oldest first. */
const ordersAt = (nowNanos: bigint): ReadonlyMap<string, ConnectionOrder> =>
  new Map([
    ["cid", rising((one) => one.id)],
    ["start", rising((one) => one.id)],
    ["subs", falling((one) => one.subscriptions)],
    ["pending", falling((one) => one.pendingBytes)],
    ["msgs_to", falling((one) => one.sent.messages)],
    ["msgs_from", falling((one) => one.received.messages)],
    ["bytes_to", falling((one) => one.sent.bytes)],
    ["bytes_from", falling((one) => one.received.bytes)],
    ["last", falling((one) => one.lastActivityNanos)],
    ["idle", rising((one) => one.lastActivityNanos)],
    ["uptime", rising((one) => endOf(one, nowNanos) - one.startNanos)],
    ["stop", falling((one) => endOf(one, 0n))],
    ["reason", rising((one) => ("reason" in one ? one.reason : ""))],
    ["rtt", falling((one) => one.rttNanos)],
  ]);

export function connz(view: ServerView, options: ConnzOptions): PageResult {
  const refusal = connzRefusal(options);
  if (refusal !== null) {
    return refused(refusal);
  }
  const now = view.nowNanos();
  const window = windowOf(options.offset, options.connectionId === 0 ? options.limit : 1);
  if (options.account !== "" && view.accountTraffic(options.account) === undefined) {
    return accepted({ ...page("", now, 0, window, 0), connections: null });
  }
  return accepted(new GradualValue(() => pageOf(view, options, now, window)));
}

export function orderOf(sort: string, nowNanos: bigint): ConnectionOrder {
  return ordersAt(nowNanos).get(sort) ?? rising((one) => one.id);
}

/**
 * Visits the connections that pass the filters. Yields regularly, because there may be too many to
 * scan in one turn. If `cids` is given, other open clients are not scanned.
 */
export function eachConnection(
  view: ServerView,
  options: ConnzOptions,
  visit: (connection: Listed) => void,
  cids: readonly number[] | undefined = options.connectionId === 0
    ? undefined
    : [options.connectionId],
): Gradual<void> {
  return forEachInBatches(ofState(view, options, cids), scanBatchSize, (connection) => {
    if (isWanted(view, options, connection)) {
      visit(connection);
    }
  });
}

function* pageOf(
  view: ServerView,
  options: ConnzOptions,
  now: bigint,
  { offset, limit }: Window,
): Gradual<object> {
  const { key, direction } = orderOf(options.sort, now);
  const first = new FirstInOrder<Listed>((one, other) => {
    const [own, others] = [key(one), key(other)];
    return own === others ? one.id - other.id : direction * (own < others ? -1 : 1);
  }, offset + limit);
  /** Number of matching connections across all pages. */
  let total = 0;
  yield* eachConnection(view, options, (connection) => {
    total += 1;
    first.add(connection);
  });
  const list = first.items().slice(offset);
  return {
    ...page(view.identity().id, now, total, { offset, limit }, list.length),
    connections: new GradualList(list, (connection) =>
      connectionBody(view, options, connection, now),
    ),
  };
}

function page(id: string, now: bigint, total: number, window: Window, listed: number): object {
  return {
    server_id: id,
    now: goTime(now),
    num_connections: listed,
    total,
    offset: window.offset,
    limit: window.limit,
  };
}

export function connzRefusal({ sort, state, filterSubject, account }: ConnzOptions): string | null {
  if (sort !== "" && !ordersAt(0n).has(sort)) {
    return `invalid sorting option: ${sort}`;
  }
  if ((sort === "stop" || sort === "reason") && state !== "closed") {
    return `sort by ${sort} only valid on closed connections`;
  }
  if (filterSubject !== "" && filterSubject !== everySubject && account === "") {
    return "filter by subject only valid with account filtering";
  }
  return null;
}

function* ofState(
  view: ServerView,
  { state, account }: ConnzOptions,
  cids?: readonly number[],
): Iterable<Listed> {
  if (state !== "closed") {
    const isOfAccount = account !== "" && cids === undefined;
    yield* isOfAccount ? view.openConnectionsIn(account) : view.openConnections(cids);
    for (const { connection } of view.leafnodes(account)) {
      yield connection;
    }
  }
  if (state !== "open") {
    yield* view.closedConnections();
  }
}

function isWanted(view: ServerView, options: ConnzOptions, connection: Listed): boolean {
  const { account, connectionId, user, mqttClient, filterSubject } = options;
  return (
    (account === "" || connection.account === account) &&
    (connectionId === 0 || connection.id === connectionId) &&
    (user === "" || connection.user === user) &&
    (mqttClient === "" || connection.mqttClient === mqttClient) &&
    (filterSubject === "" ||
      filterSubject === everySubject ||
      isClosed(connection) ||
      Iterator.from(view.subjectsOf(connection)).some((subject) => collide(filterSubject, subject)))
  );
}

function isClosed(connection: Listed): connection is ClosedConnectionRecord {
  return "stopNanos" in connection;
}

export function connectionBody(
  view: ServerView,
  options: ConnzOptions,
  connection: Listed,
  now: bigint,
): object {
  const end = isClosed(connection) ? connection.stopNanos : now;
  const { account } = connection;
  const includesAccount = options.auth && account !== globalAccountName && account !== "";
  return {
    cid: connection.id,
    kind: connection.kind ?? "Client",
    type: connection.kind === undefined ? connection.type : undefined,
    ip: connection.address,
    port: connection.port,
    start: goTime(connection.startNanos),
    last_activity: goTime(connection.lastActivityNanos),
    stop: isClosed(connection) ? goTime(connection.stopNanos) : undefined,
    reason: isClosed(connection) ? connection.reason : undefined,
    rtt: goDuration(roundedRttNanos(connection.rttNanos)),
    uptime: goUptime(end - connection.startNanos),
    idle: goUptime(end - connection.lastActivityNanos),
    ...connectionStats(connection),
    ...(connection.tls && security(connection, options.auth && !isClosed(connection))),
    authorized_user: options.auth ? omitEmpty(connection.user) : undefined,
    account: includesAccount ? account : undefined,
    ...subscriptionLists(view, options.subscriptions, connection),
    issuer_key: options.auth ? omitEmpty(connection.token?.issuer) : undefined,
    name_tag:
      includesAccount || (options.auth && !isClosed(connection))
        ? connection.token?.accountName || account
        : undefined,
    tags: options.auth ? omitEmpty(connection.token?.tags) : undefined,
    mqtt_client: omitEmpty(connection.mqttClient),
    proxy: connection.proxy ? { key: connection.proxy } : undefined,
  };
}

export function connectionStats(connection: ConnectionRecord): object {
  const waitedMillis = Math.ceil(connection.throttling?.waitedMillis ?? 0);
  return {
    pending_bytes: connection.pendingBytes,
    in_msgs: connection.received.messages,
    out_msgs: connection.sent.messages,
    in_bytes: connection.received.bytes,
    out_bytes: connection.sent.bytes,
    stalls: omitEmpty(connection.stalls),
    throttled_by: connection.throttling?.waitsFor ?? undefined,
    throttled_time: waitedMillis > 0 ? goDuration(waitedMillis * nanosPerMilli) : undefined,
    subscriptions: connection.subscriptions,
    name: omitEmpty(connection.name),
    lang: omitEmpty(connection.language),
    version: omitEmpty(connection.version),
  };
}

export function security({ tls }: ConnectionRecord, includesAuth: boolean): object {
  const certificate = includesAuth ? tls?.peerCertificate : null;
  return {
    tls_version: tls?.version,
    tls_cipher_suite: tls?.cipher,
    tls_peer_certs: certificate
      ? [
          {
            subject: subjectText(certificate.subject),
            spki_sha256: certificate.publicKeyDigest,
            cert_sha256: certificate.digest,
          },
        ]
      : undefined,
    tls_first: omitEmpty(tls?.isHandshakeFirst ?? false),
  };
}

export function subscriptionLists(
  view: ServerView,
  listed: SubscriptionListing,
  connection: Listed,
): object {
  if (listed === "none") {
    return {};
  }
  const count = isClosed(connection)
    ? connection.subscriptionList.length
    : connection.subscriptions;
  if (listed === "names") {
    return {
      subscriptions_list: formatList(view.subjectsOf(connection), count, (subject) => subject),
    };
  }
  const account = isClosed(connection) ? connection.account : "";
  const accountTag = account && (connection.token?.accountName || account);
  return {
    subscriptions_list_detail: formatList(view.subscriptionsOf(connection), count, (subscription) =>
      subscriptionBody(subscription, account, connection.id, accountTag),
    ),
  };
}

/** One connection may have a million subscriptions, so a long list is written over many turns. */
export function formatList<Item>(
  list: Iterable<Item>,
  count: number,
  make: (item: Item) => unknown,
): unknown {
  return count > gradualFrom
    ? new GradualList(list, make, scanBatchSize)
    : omitEmpty(Array.from(list, make));
}

/** The account is left out when it is "". */
export function subscriptionBody(
  subscription: SubscriptionRecord,
  account: string,
  connectionId: number,
  accountTag: string = account,
): object {
  return {
    account: omitEmpty(account),
    account_tag: omitEmpty(accountTag),
    subject: subscription.subject,
    qgroup: omitEmpty(subscription.queue),
    sid: subscription.sid,
    msgs: subscription.delivered,
    max: omitEmpty(subscription.max),
    cid: connectionId,
  };
}

function rising(key: ConnectionOrder["key"]): ConnectionOrder {
  return { key, direction: 1 };
}

function falling(key: ConnectionOrder["key"]): ConnectionOrder {
  return { key, direction: -1 };
}

function endOf(connection: Listed, nowNanos: bigint): bigint {
  return "stopNanos" in connection ? connection.stopNanos : nowNanos;
}
