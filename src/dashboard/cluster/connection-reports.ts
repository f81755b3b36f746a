// Reports this server's part of the dashboard's list of connections, and merges the parts of all
// servers. The sort orders, the rows and most filters are those of /connz.

import { FirstInOrder } from "../../base/first-in-order.ts";
import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import { microsOfNanos } from "../../base/time-units.ts";
import { Fields, type JsonObject } from "../../formats/json-fields.ts";
import { probedValues } from "../../formats/protocol-level.ts";
import {
  type ConnzOptions,
  connectionBody,
  eachConnection,
  hasSubject,
  type Listed,
  orderOf,
  subscriptionBody,
} from "../../monitor/pages/connz.ts";
import type { ServerView } from "../../monitor/server-view.ts";
import { filterOf, interestOf, patternsOf } from "../../mqtt/message/topics.ts";
import { collide } from "../../subjects/overlap.ts";

/** The list of connections can be paged this far. Filters and sort orders reach the others. */
export const maxListedConnections = 10_000;
/** The details of a connection list this many of its subscriptions. */
const maxListedSubscriptions = 200;
const mergeBatchSize = 100;

export interface ConnectionFilter {
  readonly account: string;
  readonly user: string;
  /** An MQTT client also matches this as a topic filter. */
  readonly subject: string;
  /** A part of the name, the address or the MQTT client ID, in any case. */
  readonly search: string;
  readonly isClosed: boolean;
  readonly sort: string;
  readonly isReversed?: boolean;
  /** If this is not 0, only this connection is listed, with its subscriptions. */
  readonly cid: number;
}

/** The value that the list is sorted by, and the connection id. */
type Entry = readonly [value: number | string, cid: number];
export type ServerEntry = readonly [...Entry, server: string];

export function connzOptionsOf(query: Fields): ConnzOptions {
  return {
    account: query.string("account", ""),
    user: query.string("user", ""),
    filterSubject: query.string("subject", ""),
    state: query.boolean("isClosed", false) ? "closed" : "open",
    sort: query.string("sort", ""),
    connectionId: query.integer("cid", 0),
    auth: true,
    subscriptions: "none",
    mqttClient: "",
    offset: 0,
    limit: 0,
  };
}

/**
 * Adds the filters that /connz lacks: the search, topics, and the subject for closed connections.
 */
function eachMatch(
  view: ServerView,
  query: Fields,
  visit: (connection: Listed) => void,
  cids?: readonly number[],
): Gradual<void> {
  const options = connzOptionsOf(query);
  const search = query.string("search", "").toLowerCase();
  const { filterSubject: subject } = options;
  const subjects = [subject];
  const topic = interestOf(subject);
  const mqttSubjects = topic === null ? subjects : [subject, ...patternsOf(topic.subject)];
  const isSubscribed = (connection: Listed): boolean => {
    const wanted = connection.type === "mqtt" ? mqttSubjects : subjects;
    return hasSubject(view, connection, (own) => wanted.some((one) => collide(one, own)));
  };
  return eachConnection(
    view,
    { ...options, filterSubject: "" },
    (connection) => {
      if (
        (search === "" || isFound(connection, search)) &&
        (subject === "" || subject === ">" || isSubscribed(connection))
      ) {
        visit(connection);
      }
    },
    cids,
  );
}

function isFound({ name, mqttClient, address, port }: Listed, search: string): boolean {
  return (
    name.toLowerCase().includes(search) ||
    mqttClient.toLowerCase().includes(search) ||
    (address !== "" && `${address}:${port}`.includes(search))
  );
}

function firstEntries<Item extends Entry | ServerEntry>(
  sort: string,
  isReversed: boolean,
  count: number,
): FirstInOrder<Item> {
  const direction = orderOf(sort, 0).direction * (isReversed ? -1 : 1);
  return new FirstInOrder(
    (one, other) =>
      one[0] === other[0] ? one[1] - other[1] : direction * (one[0] < other[0] ? -1 : 1),
    Math.min(count, maxListedConnections),
  );
}

/** Returns the number of matching connections, and the entries of the first `count` of them. */
export function* connectionIndex(view: ServerView, query: Fields): Gradual<object> {
  const options = connzOptionsOf(query);
  const { key } = orderOf(options.sort, microsOfNanos(view.nowNanos()));
  const isReversed = query.boolean("isReversed", false);
  const first = firstEntries<Entry>(
    options.sort,
    isReversed,
    Math.max(0, query.integer("count", 0)),
  );
  let total = 0;
  yield* eachMatch(view, query, (connection) => {
    first.add([key(connection), connection.id]);
    total += 1;
  });
  return { total, entries: first.items(), searched: probedValues.searched };
}

/**
 * Merges the indexes, which are keyed by server name, into the first `count` entries of the
 * cluster.
 */
export function* mergedConnections(
  indexes: ReadonlyMap<string, JsonObject>,
  sort: string,
  count: number,
  isReversed = false,
): Gradual<readonly ServerEntry[]> {
  const first = firstEntries<ServerEntry>(sort, isReversed, count);
  for (const server of [...indexes.keys()].sort()) {
    const entries = new Fields(indexes.get(server) ?? {}).array("entries");
    yield* forEachInBatches(entries, mergeBatchSize, (entry) => {
      const [value, cid]: readonly unknown[] = Array.isArray(entry) ? entry : [];
      if ((typeof value === "number" || typeof value === "string") && typeof cid === "number") {
        first.add([value, cid, server]);
      }
    });
  }
  return first.items();
}

/** Returns the rows of the connections in `cids` that still pass the filters. */
export function* connectionRows(view: ServerView, query: Fields): Gradual<object> {
  const options = connzOptionsOf(query);
  const wanted = new Set(query.array("cids").filter((cid) => typeof cid === "number"));
  const { id, name } = view.identity();
  const rows: object[] = [];
  yield* eachMatch(
    view,
    query,
    (connection) => {
      if (wanted.has(connection.id)) {
        rows.push({
          ...connectionBody(view, options, connection, microsOfNanos(view.nowNanos())),
          server: name,
          server_id: id,
          subscriptions_list_detail:
            options.connectionId === 0 ? undefined : firstSubscriptions(view, connection),
        });
      }
    },
    [...wanted],
  );
  return { rows };
}

function firstSubscriptions(view: ServerView, connection: Listed): readonly object[] {
  return Iterator.from(view.subscriptionsOf(connection))
    .take(maxListedSubscriptions)
    .map((subscription) => ({
      ...subscriptionBody(subscription, "", connection.id),
      topic: connection.type === "mqtt" ? filterOf(subscription) : undefined,
    }))
    .toArray();
}
