// Defines the sort orders of /connz. Ties are listed oldest first.

import type {
  ClosedConnectionRecord,
  ConnectionRecord,
} from "../../broker/connection/connection-record.ts";

/** An open or a closed connection. */
export type Listed = ConnectionRecord | ClosedConnectionRecord;

export type Compare = (first: Listed, second: Listed) => number;

function rising(key: (connection: Listed) => number | bigint | string): Compare {
  return (first, second) => {
    const one = key(first);
    const other = key(second);
    if (one === other) {
      return first.id - second.id;
    }
    return one < other ? -1 : 1;
  };
}

function falling(key: (connection: Listed) => number | bigint | string): Compare {
  const compare = rising(key);
  return (first, second) =>
    key(first) === key(second) ? first.id - second.id : compare(second, first);
}

type OrderAt = (nowNanos: bigint) => Compare;

function always(compare: Compare): OrderAt {
  return () => compare;
}

const orders: ReadonlyMap<string, OrderAt> = new Map([
  ["cid", always(rising((one) => one.id))],
  ["start", always(rising((one) => one.id))],
  ["subs", always(falling((one) => one.subscriptions))],
  ["pending", always(falling((one) => one.pendingBytes))],
  ["msgs_to", always(falling((one) => one.sent.messages))],
  ["msgs_from", always(falling((one) => one.received.messages))],
  ["bytes_to", always(falling((one) => one.sent.bytes))],
  ["bytes_from", always(falling((one) => one.received.bytes))],
  ["last", always(falling((one) => one.lastActivityNanos))],
  ["idle", always(rising((one) => one.lastActivityNanos))],
  ["uptime", (now: bigint): Compare => rising((one) => endOf(one, now) - one.startNanos)],
  ["stop", always(falling((one) => endOf(one, 0n)))],
  ["reason", always(rising((one) => ("reason" in one ? one.reason : "")))],
  ["rtt", always(falling((one) => one.rttNanos))],
]);

/** Whether this sort order applies only to closed connections. */
export function needsClosedConnections(order: string): boolean {
  return order === "stop" || order === "reason";
}

export function isOrder(order: string): boolean {
  return orders.has(order);
}

/** An unknown sort order leaves the connections unsorted. */
export function compareBy(order: string, nowNanos: bigint): Compare {
  return orders.get(order)?.(nowNanos) ?? ((): number => 0);
}

function endOf(connection: Listed, nowNanos: bigint): bigint {
  return "stopNanos" in connection ? connection.stopNanos : nowNanos;
}
