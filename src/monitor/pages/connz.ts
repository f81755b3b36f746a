// Renders /connz: open and closed connections, filtered, sorted and paginated.

import { globalAccountName } from "../../accounts/account-registry.ts";
import { FirstInOrder } from "../../base/first-in-order.ts";
import { atOnce, forEachInBatches, type Gradual } from "../../base/gradual.ts";
import { accepted, refused } from "../../base/result.ts";
import { microsOfNanos, nanosPerMicro, nanosPerMilli } from "../../base/time-units.ts";
import type {
  ClosedConnectionRecord,
  ConnectionRecord,
  SubscriptionRecord,
} from "../../broker/connection/connection-record.ts";
import { subjectText } from "../../formats/distinguished-name.ts";
import { omitEmpty } from "../../formats/go-json.ts";
import { goDuration, goTimeOfMicros, goUptimeOfMicros } from "../../formats/go-time.ts";
import {
  GradualList,
  GradualValue,
  GradualWords,
  gradualIfLong,
  wordsOf,
} from "../../formats/gradual-json.ts";
import { collide } from "../../subjects/overlap.ts";
import { roundedRttNanos } from "../../system/events.ts";
import type { ServerView } from "../server-view.ts";
import type { PageResult } from "./page-result.ts";
import { type Window, windowOf } from "./window.ts";

const everySubject = ">";
const gradualFrom = 200;
const scanBatchSize = 100;
const connectionsPerStep = 8;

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

/**
 * Connections are sorted by `key`, ascending if `direction` is 1 and descending if it is -1. The
 * dashboard compares the keys of several servers, so a time must stay in nanoseconds.
 */
export interface ConnectionOrder {
  readonly key: (connection: Listed) => number | string;
  readonly direction: 1 | -1;
}

/** The sort orders other than "uptime", which depends on the time. Ties are listed oldest first. */
const orders: ReadonlyMap<string, ConnectionOrder> = new Map([
  ["cid", rising((one) => one.id)],
  ["start", rising((one) => one.id)],
  ["subs", falling((one) => one.subscriptions)],
  ["pending", falling((one) => one.pendingBytes)],
  ["msgs_to", falling((one) => one.sent.messages)],
  ["msgs_from", falling((one) => one.received.messages)],
  ["bytes_to", falling((one) => one.sent.bytes)],
  ["bytes_from", falling((one) => one.received.bytes)],
  ["last", falling((one) => one.lastActivityMicros * nanosPerMicro)],
  ["idle", rising((one) => one.lastActivityMicros * nanosPerMicro)],
  ["stop", falling((one) => endOf(one, 0) * nanosPerMicro)],
  ["reason", rising((one) => ("reason" in one ? one.reason : ""))],
  ["rtt", falling((one) => one.rttNanos)],
]);

export function connz(view: ServerView, options: ConnzOptions): PageResult {
  const refusal = connzRefusal(options);
  if (refusal !== null) {
    return refused(refusal);
  }
  const nowMicros = microsOfNanos(view.nowNanos());
  const window = windowOf(options.offset, options.connectionId === 0 ? options.limit : 1);
  const traffic = options.account === "" ? null : view.accountTraffic(options.account);
  if (traffic === undefined) {
    return accepted({ ...page("", nowMicros, 0, window, 0), connections: null });
  }
  const find = (): Gradual<object> => pageOf(view, options, nowMicros, window);
  const isShort =
    traffic !== null &&
    traffic.connections + traffic.leafnodes <= connectionsPerStep &&
    options.state === "open" &&
    options.connectionId === 0 &&
    options.filterSubject === "";
  return accepted(isShort ? atOnce(find()) : new GradualValue(find));
}

export function orderOf(sort: string, nowMicros: number): ConnectionOrder {
  return sort === "uptime"
    ? rising((one) => (endOf(one, nowMicros) - one.startMicros) * nanosPerMicro)
    : (orders.get(sort) ?? rising((one) => one.id));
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
  nowMicros: number,
  { offset, limit }: Window,
): Gradual<object> {
  const { key, direction } = orderOf(options.sort, nowMicros);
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
  const bodyOf = (connection: Listed): object =>
    connectionBody(view, options, connection, nowMicros);
  return {
    ...page(view.identity().id, nowMicros, total, { offset, limit }, list.length),
    // A connection's list of subscriptions may be lazy.
    connections:
      options.subscriptions === "none"
        ? gradualIfLong(list, bodyOf, connectionsPerStep)
        : new GradualList(list, bodyOf, connectionsPerStep),
  };
}

function page(
  id: string,
  nowMicros: number,
  total: number,
  window: Window,
  listed: number,
): object {
  return {
    server_id: id,
    now: goTimeOfMicros(nowMicros),
    num_connections: listed,
    total,
    offset: window.offset,
    limit: window.limit,
  };
}

export function connzRefusal({ sort, state, filterSubject, account }: ConnzOptions): string | null {
  if (sort !== "" && sort !== "uptime" && !orders.has(sort)) {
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
      hasSubject(view, connection, (subject) => collide(filterSubject, subject)))
  );
}

/** Whether the subject of any of the connection's subscriptions passes the test. */
export function hasSubject(
  view: ServerView,
  connection: Listed,
  test: (subject: string) => boolean,
): boolean {
  return Iterator.from(view.subjectLinesOf(connection)).some((line) => line.split(" ").some(test));
}

function isClosed(connection: Listed): connection is ClosedConnectionRecord {
  return "stopMicros" in connection;
}

/** It is one literal, because an object that grows by spreads is reallocated several times. */
export function connectionBody(
  view: ServerView,
  { auth, subscriptions: listed }: Pick<ConnzOptions, "auth" | "subscriptions">,
  connection: Listed,
  nowMicros: number,
): object {
  const closed = isClosed(connection) ? connection : null;
  const end = closed?.stopMicros ?? nowMicros;
  const { account, tls, throttling, token } = connection;
  const includesAccount = auth && account !== globalAccountName && account !== "";
  const isLoginShown = auth && closed === null;
  return {
    cid: connection.id,
    kind: connection.kind ?? "Client",
    type: connection.kind === undefined ? connection.type : undefined,
    ip: connection.address,
    port: connection.port,
    start: goTimeOfMicros(connection.startMicros),
    last_activity: goTimeOfMicros(connection.lastActivityMicros),
    stop: closed === null ? undefined : goTimeOfMicros(end),
    reason: closed?.reason,
    rtt: goDuration(roundedRttNanos(connection.rttNanos)),
    uptime: goUptimeOfMicros(end - connection.startMicros),
    idle: goUptimeOfMicros(end - connection.lastActivityMicros),
    pending_bytes: connection.pendingBytes,
    in_msgs: connection.received.messages,
    out_msgs: connection.sent.messages,
    in_bytes: connection.received.bytes,
    out_bytes: connection.sent.bytes,
    stalls: omitEmpty(connection.stalls),
    throttled_by: throttling?.waitsFor ?? undefined,
    throttled_time: throttledTime(connection),
    subscriptions: connection.subscriptions,
    name: omitEmpty(connection.name),
    lang: omitEmpty(connection.language),
    version: omitEmpty(connection.version),
    tls_version: tls?.version,
    tls_cipher_suite: tls?.cipher,
    tls_peer_certs: isLoginShown ? peerCertificates(connection) : undefined,
    tls_first: omitEmpty(tls?.isHandshakeFirst),
    authorized_user: auth ? omitEmpty(connection.user) : undefined,
    account: includesAccount ? account : undefined,
    subscriptions_list: subjectList(view, listed, connection),
    subscriptions_list_detail: detailList(view, listed, connection),
    issuer_key: auth ? omitEmpty(token?.issuer) : undefined,
    name_tag: includesAccount || isLoginShown ? token?.accountName || account : undefined,
    tags: auth ? omitEmpty(token?.tags) : undefined,
    mqtt_client: omitEmpty(connection.mqttClient),
    proxy: connection.proxy ? { key: connection.proxy } : undefined,
  };
}

function throttledTime({ throttling }: ConnectionRecord): string | undefined {
  const waitedMillis = Math.ceil(throttling?.waitedMillis ?? 0);
  return waitedMillis > 0 ? goDuration(waitedMillis * nanosPerMilli) : undefined;
}

function peerCertificates({ tls }: ConnectionRecord): readonly object[] | undefined {
  const certificate = tls?.peerCertificate;
  return certificate
    ? [
        {
          subject: subjectText(certificate.subject),
          spki_sha256: certificate.publicKeyDigest,
          cert_sha256: certificate.digest,
        },
      ]
    : undefined;
}

/** The field `subscriptions_list`. */
export function subjectList(
  view: ServerView,
  listed: SubscriptionListing,
  connection: Listed,
): unknown {
  return listed === "names"
    ? formatSubjects(view.subjectLinesOf(connection), listedCount(connection))
    : undefined;
}

/** The field `subscriptions_list_detail`. */
export function detailList(
  view: ServerView,
  listed: SubscriptionListing,
  connection: Listed,
): unknown {
  if (listed !== "detail") {
    return undefined;
  }
  const account = isClosed(connection) ? connection.account : "";
  const accountTag = account && (connection.token?.accountName || account);
  return formatList(view.subscriptionsOf(connection), listedCount(connection), (subscription) =>
    subscriptionBody(subscription, account, connection.id, accountTag),
  );
}

function listedCount(connection: Listed): number {
  return isClosed(connection) ? connection.subscriptionList.length : connection.subscriptions;
}

/** Like `formatList`, for the lines of `ServerView.subjectLinesOf`. */
export function formatSubjects(lines: Iterable<string>, count: number): unknown {
  return count > gradualFrom ? new GradualWords(lines) : omitEmpty(wordsOf(lines));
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

function endOf(connection: Listed, nowMicros: number): number {
  return "stopMicros" in connection ? connection.stopMicros : nowMicros;
}
