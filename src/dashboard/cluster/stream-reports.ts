// Reports this server's part of the dashboard's stream list, and the details of one stream with its
// consumers. Like /jsz, the reports contain statistics and configurations but no message contents.

import { FirstInOrder } from "../../base/first-in-order.ts";
import { forEachInBatches, type Gradual } from "../../base/gradual.ts";
import { Fields, isJsonObject, type JsonObject } from "../../formats/json-fields.ts";
import type { ApiConsumer, ApiStream, AssignedStream } from "../../jetstream/public/status.ts";
import {
  busyKeyJson,
  consumerInfoJson,
  streamConfigJson,
  streamInfoJson,
  tierStatusJson,
  timeOf,
  withoutOrderingKeys,
} from "../../jetstream/public/status-json.ts";
import type { JetStreamView } from "../../monitor/server-view.ts";
import { type AssetHistory, consumerTotals } from "./asset-history.ts";

export const maxRows = 200;
const maxListedUnacknowledged = 100;
const scanBatchSize = 100;

export interface IndexQuery {
  /** "" selects all accounts. */
  readonly account: string;
  /** The start of the name, such as "KV_" for buckets. */
  readonly prefix?: string;
  /** A substring of the name after the prefix; "" matches all. */
  readonly search: string;
  readonly sort: string;
  readonly isReversed?: boolean;
  readonly count: number;
}

/** A stream's readable name, and the value that the list is sorted by. */
export type IndexEntry = readonly [account: string, name: string, value: number];

export interface StreamQuery {
  readonly account: string;
  readonly stream: string;
  /** If this is not "", only this consumer is listed, with its unacknowledged messages. */
  readonly consumer: string;
  /** The viewer belongs to the stream's account or to the system account. */
  readonly showsOrderingKeys: boolean;
  /** Lists up to `limit` of the consumer's blocked keys, from this sequence on. */
  readonly blockedFrom?: number;
  readonly offset: number;
  readonly limit: number;
}

/**
 * How much a server knows about a stream. Of the reports of all servers, the one with the highest
 * rank is shown.
 */
export const rank = { assignmentOnly: 1, follower: 2, leader: 3 } as const;

/** Sort values, largest first. Any other key sorts by name. */
const sortValues: ReadonlyMap<string, (stream: ApiStream) => number> = new Map([
  ["messages", ({ access }: ApiStream): number => access.store.state.messages],
  ["bytes", ({ access }: ApiStream): number => access.store.state.bytes],
  ["consumers", (stream: ApiStream): number => stream.consumerCount],
  ["last", ({ access }: ApiStream): number => access.store.state.lastTimeMicros],
]);

export function isSortedByName({ sort }: IndexQuery): boolean {
  return !sortValues.has(sort);
}

/** Orders entries by value, largest first, and then by name. */
function entryOrder(isReversed: boolean): (one: IndexEntry, other: IndexEntry) => number {
  return (one, other) => {
    if (one[2] !== other[2]) {
      return other[2] - one[2];
    }
    const isBefore = one[1] === other[1] ? one[0] < other[0] : one[1] < other[1];
    return isBefore === isReversed ? 1 : -1;
  };
}

/**
 * Returns the first streams of the whole cluster in the requested order, whose values are negated
 * if it is reversed. Streams without a replica here come last, so that a replica's value counts.
 */
export function* streamIndex(jetStream: JetStreamView, query: IndexQuery): Gradual<object> {
  const sortValue = sortValues.get(query.sort);
  const { prefix = "", isReversed = false } = query;
  const first = new FirstInOrder(entryOrder(isReversed), query.count);
  const [sign, unknown] = isReversed ? [-1, Number.MIN_SAFE_INTEGER] : [1, 0];
  const search = query.search.toLowerCase();
  let total = 0;
  yield* forEachInBatches(allStreams(jetStream), scanBatchSize, ({ account, name }) => {
    if (
      (query.account === "" || query.account === account) &&
      name.startsWith(prefix) &&
      name.slice(prefix.length).toLowerCase().includes(search)
    ) {
      const local = sortValue && jetStream.account(account)?.stream(name);
      first.add([account, name, local ? sign * sortValue(local) : unknown]);
      total += 1;
    }
  });
  return { total, entries: first.items() };
}

/**
 * Merges the sorted indexes of several servers into the first `count` entries. A stream is listed
 * once, with its largest value.
 */
export function* mergedIndex(
  indexes: readonly (readonly IndexEntry[])[],
  count: number,
  isReversed = false,
): Gradual<readonly IndexEntry[]> {
  const compareEntries = entryOrder(isReversed);
  const cursors = indexes.map((entries) => ({ entries, at: 0 }));
  const merged = new Map<string, IndexEntry>();
  for (let scanned = 1; merged.size < count; scanned++) {
    let first: IndexEntry | undefined;
    let source = { at: 0 };
    for (const cursor of cursors) {
      const entry = cursor.entries[cursor.at];
      if (entry !== undefined && (first === undefined || compareEntries(entry, first) < 0)) {
        first = entry;
        source = cursor;
      }
    }
    if (first === undefined) {
      break;
    }
    source.at += 1;
    const key = `${first[0]} ${first[1]}`;
    if (!merged.has(key)) {
      merged.set(key, first);
    }
    if (scanned % scanBatchSize === 0) {
      yield;
    }
  }
  return [...merged.values()];
}

function* allStreams(jetStream: JetStreamView): Iterable<{ account: string; name: string }> {
  const status = jetStream.context.cluster?.status;
  yield* status?.assignedStreams() ?? [];
  for (const account of jetStream.accounts) {
    for (const { access } of account.isEnabled ? account.streams() : []) {
      if (status?.groupOf(access.account, access.name) === undefined) {
        yield access;
      }
    }
  }
}

/** Returns one row for each of these streams, or null where the stream is unknown. */
export function* streamRows(
  jetStream: JetStreamView,
  streams: readonly IndexEntry[],
): Gradual<object> {
  const rows: (object | null)[] = [];
  for (const [account, name] of streams.slice(0, maxRows)) {
    const { local, assigned } = find(jetStream, account, name);
    rows.push(local ? localRow(jetStream, local) : assigned ? assignedRow(assigned) : null);
    yield;
  }
  return { rows };
}

function find(
  jetStream: JetStreamView,
  account: string,
  name: string,
): { readonly local: ApiStream | null; readonly assigned: AssignedStream | undefined } {
  return {
    local: jetStream.account(account)?.stream(name) ?? null,
    assigned: jetStream.context.cluster?.status.assignedStream(account, name),
  };
}

function rankOf({ context }: JetStreamView, { access }: ApiStream): number {
  const isLeader = context.cluster?.status.leads(access.account, access.name) ?? true;
  return isLeader ? rank.leader : rank.follower;
}

function assignedRow({ account, name, config, servers }: AssignedStream): object {
  return {
    rank: rank.assignmentOnly,
    account,
    name,
    offline: `no report from ${servers().join(", ")}`,
    subjects: config.subjects,
    storage: config.storage,
    replicas: config.replicas,
  };
}

function localRow(jetStream: JetStreamView, stream: ApiStream): object {
  const { context } = jetStream;
  const { access, consumerCount, offlineReason } = stream;
  const { state } = access.store;
  const { config } = access;
  return {
    rank: rankOf(jetStream, stream),
    account: access.account,
    name: access.name,
    offline: offlineReason,
    subjects: config.subjects,
    storage: config.storage,
    replicas: config.replicas,
    cluster: context.cluster?.status.clusterInfo(access.account, access.name) ?? {
      leader: context.serverName,
    },
    messages: state.messages,
    bytes: state.bytes,
    last: state.lastSequence === 0 ? null : timeOf(state.lastTimeMicros, state.lastRestNanos),
    consumers: consumerCount,
    ...consumerTotals(stream),
  };
}

/** Returns an empty object if the stream is unknown. */
export function* streamDetail(
  jetStream: JetStreamView,
  history: AssetHistory,
  query: StreamQuery,
): Gradual<object> {
  const { local: stream, assigned } = find(jetStream, query.account, query.stream);
  if (stream === null) {
    return assigned === undefined
      ? {}
      : { ...assignedRow(assigned), config: streamConfigJson(assigned.config), consumers: [] };
  }
  const { context } = jetStream;
  const isList = query.consumer === "";
  const consumers: object[] = [];
  const selected = selectedConsumers(stream, query);
  const detail = {
    rank: rankOf(jetStream, stream),
    account: query.account,
    offline: stream.offlineReason,
    ...streamInfoJson(context, stream, { form: "info" }),
    tiered_storage: stream.access.tiering
      ? tierStatusJson(stream.access.tiering.status)
      : undefined,
    consumers,
    history: history.of(stream, isList ? null : (selected[0] ?? null)),
  };
  for (const consumer of selected) {
    const status = consumer.status();
    consumers.push({
      offline: consumer.offlineReason,
      ...consumerInfoJson(context, stream, consumer, isList, status),
      counting: status.isCounting,
      missed: consumer.missed?.total ?? 0,
      unacknowledged: isList ? undefined : oldestUnacknowledged(consumer),
      blocked: isList ? undefined : yield* blockedKeys(stream, consumer, query),
    });
    yield;
  }
  return detailFor(query, detail);
}

/** Removes the ordering keys from the details of a stream, unless the viewer may see them. */
export function detailFor({ showsOrderingKeys }: StreamQuery, detail: JsonObject): JsonObject {
  const consumers = new Fields(detail).array("consumers").filter(isJsonObject);
  return showsOrderingKeys ? detail : { ...detail, consumers: consumers.map(withoutOrderingKeys) };
}

function selectedConsumers(stream: ApiStream, query: StreamQuery): readonly ApiConsumer[] {
  if (query.consumer !== "") {
    const consumer = stream.consumer(query.consumer);
    return consumer === null ? [] : [consumer];
  }
  const all = [...stream.consumers()].sort((one, other) => (one.name < other.name ? -1 : 1));
  return all.slice(query.offset, query.offset + Math.min(query.limit, maxRows));
}

/**
 * Returns undefined unless the consumer runs on this server. Each key takes a step, because it is
 * read from its message.
 */
function* blockedKeys(
  stream: ApiStream,
  consumer: ApiConsumer,
  { blockedFrom = 0, limit, showsOrderingKeys }: StreamQuery,
): Gradual<object | undefined> {
  const keys: JsonObject[] = [];
  let from = Math.max(blockedFrom, 1);
  while (consumer.blockedKeyFrom !== undefined && stream.consumer(consumer.name) === consumer) {
    const found = consumer.blockedKeyFrom(from);
    if (found === null || keys.length >= Math.min(limit, maxRows)) {
      return { keys, next: found?.sequence ?? null };
    }
    keys.push({ ...busyKeyJson(found), key: showsOrderingKeys ? found.key : undefined });
    from = found.sequence + 1;
    yield;
  }
  return undefined;
}

/** Lists the oldest messages that are delivered but not acknowledged. */
function oldestUnacknowledged(consumer: ApiConsumer): readonly object[] {
  if (consumer.offlineReason !== "") {
    return [];
  }
  const { pending, redelivered } = consumer.backup(
    Number.MAX_SAFE_INTEGER,
    maxListedUnacknowledged,
  );
  return pending.map(({ sequence, timeMillis }) => ({
    seq: sequence,
    deliveries: 1 + (redelivered.get(sequence) ?? 0),
    time: timeMillis,
  }));
}
