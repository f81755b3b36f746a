// Produces the JetStream metrics: server totals, accounts, streams with their mirrors and sources, consumers, replicas and sync
// times.

import { readableText } from "../../base/byte-text.ts";
import { maxOf } from "../../base/lists.ts";
import { nanosPerSecond } from "../../base/time-units.ts";
import type { ApiAccount, ApiConsumer, ApiStream } from "../../jetstream/api/api-context.ts";
import { firstSequenceOf } from "../../jetstream/api/stream-info.ts";
import type { ConsumerPosition, ConsumerStatus } from "../../jetstream/consumer/consumer-status.ts";
import type { KeyOrderStatus } from "../../jetstream/consumer/order/order-status.ts";
import type { ScrubStatus } from "../../jetstream/store/scrubber.ts";
import type { IntegrityCounts } from "../../jetstream/store/store-integrity.ts";
import type { SourceStatus } from "../../jetstream/stream/source/source-reader.ts";
import type { JetStreamStats } from "../../system/jetstream-stats.ts";
import {
  reportedConsumerCount,
  reportedConsumers,
  reportedPending,
} from "../reported-consumers.ts";
import type { JetStreamView } from "../server-view.ts";
import { type Column, inSeconds, type Labels, labelled } from "./exposition.ts";
import type { Scrape } from "./scrape.ts";

/** "No limit" (-1) as an unsigned 64-bit number. */
const unlimited = 2 ** 64;

interface Total {
  streams: number;
  consumers: number;
  messages: number;
  bytes: number;
}

interface StreamRow {
  readonly stream: ApiStream;
  readonly leader: string;
  readonly isLeader: boolean;
  readonly labels: Labels;
  readonly replicas: readonly ReplicaStatus[];
}

/** Another replica of the stream, as reported in stream info. */
interface ReplicaStatus {
  readonly name: string;
  readonly current: boolean;
  readonly offline?: boolean;
  readonly lag?: number;
  readonly active: number;
}

interface GroupStatus {
  /** The cluster's name. */
  readonly name?: string;
  readonly raft_group?: string;
  readonly leader?: string;
  readonly replicas?: readonly ReplicaStatus[];
}

export function* jetStreamMetrics(scrape: Scrape): Generator<string> {
  const { view, options, exposition } = scrape;
  const jetStream = view.jetStream();
  const stats = view.jetStreamStats();
  const status = jetStream?.context.cluster?.status ?? null;
  const meta = (status?.meta() ?? {}) as GroupStatus;
  const { name, domain } = view.identity();
  const streamLabels = labelled({
    server_name: name,
    cluster: meta.name ?? "",
    domain,
    meta_leader: meta.leader ?? "",
    is_meta_leader: String(status?.isLeading ?? true),
  });
  const labels = `${scrape.serverLabel},${streamLabels}`;
  const disabled = named(
    `${scrape.jetStream}_server_`,
    "jetstream_disabled",
    "1 if JetStream is disabled",
  );
  const isOff = jetStream === null || stats === null;
  yield* exposition.numbers([{ ...disabled, value: () => Number(isOff) }], labels);
  if (isOff) {
    return;
  }
  const enabled = [...jetStream.accounts].filter(({ isEnabled }) => isEnabled);
  yield* totals(scrape, stats, enabled, labels);
  yield* syncMetrics(scrape, jetStream);
  yield* scrubMetrics(scrape, jetStream);
  if (status !== null) {
    yield* groupMetrics(scrape, status.groupCount, meta, labels);
  }
  if (options.accounts) {
    yield* accountMetrics(scrape, enabled, labels);
  }
  if (options.streams || options.consumers) {
    const rows: StreamRow[] = [];
    for (const stream of scrape.limited("streams", streamsOf(enabled))) {
      if (stream !== null) {
        rows.push(rowOf(scrape, jetStream, stream, labels));
      }
      yield "";
    }
    yield* options.streams ? streamMetrics(scrape, rows) : [];
    yield* options.consumers ? consumerMetrics(scrape, rows) : [];
  }
}

function named(prefix: string, name: string, help: string): { name: string; help: string } {
  return { name: `${prefix}${name}`, help };
}

function* streamsOf(accounts: readonly ApiAccount[]): Generator<ApiStream> {
  for (const account of accounts) {
    yield* account.streams();
  }
}

function* totals(
  scrape: Scrape,
  { maxMemory, maxStore }: JetStreamStats,
  accounts: readonly ApiAccount[],
  labels: Labels,
): Generator<string> {
  const total: Total = { streams: 0, consumers: 0, messages: 0, bytes: 0 };
  for (const stream of streamsOf(accounts)) {
    const { messages, bytes } = stream.access.store.state;
    total.streams++;
    total.consumers += reportedConsumerCount(stream);
    total.messages += messages;
    total.bytes += bytes;
    yield "";
  }
  const prefix = `${scrape.jetStream}_server_`;
  const columns: readonly Column<void>[] = [
    { ...named(prefix, "total_streams", "Streams"), value: () => total.streams },
    { ...named(prefix, "total_consumers", "Consumers"), value: () => total.consumers },
    { ...named(prefix, "total_messages", "Messages stored"), value: () => total.messages },
    { ...named(prefix, "total_message_bytes", "Bytes stored"), value: () => total.bytes },
    {
      ...named(prefix, "max_memory", "Memory limit for streams, in bytes"),
      value: () => maxMemory,
    },
    { ...named(prefix, "max_storage", "Disk limit for streams, in bytes"), value: () => maxStore },
  ];
  yield* scrape.exposition.numbers(columns, labels);
}

function* scrubMetrics(
  { exposition, serverLabel }: Scrape,
  { stores }: JetStreamView,
): Generator<string> {
  const counter = (name: string, help: string, field: keyof ScrubStatus): Column<void> => ({
    name: `midge_scrub_${name}`,
    help,
    type: "counter",
    value: () => stores.status.scrub?.[field] ?? null,
  });
  const columns = [
    counter("bytes", "Bytes whose checksums the scrubber has verified", "checkedBytes"),
    counter("passes", "Completed scrubber passes over all streams", "passes"),
    counter("damaged_segments", "Damaged segment files the scrubber found", "damagedSegments"),
    counter("read_errors", "Segment files the scrubber could not read", "readErrors"),
  ];
  yield* exposition.numbers(columns, serverLabel);
}

function integrityColumn(
  name: string,
  help: string,
  field: keyof IntegrityCounts,
): Column<StreamRow> {
  return {
    name: `midge_stream_${name}`,
    help,
    type: "counter",
    value: ({ stream }) => stream.access.store.integrity?.counts[field] ?? 0,
  };
}

function* syncMetrics(
  { exposition, serverLabel }: Scrape,
  { syncTimes }: JetStreamView,
): Generator<string> {
  const family = {
    name: "midge_storage_sync_duration_seconds",
    help: "Duration of file syncs, including time spent waiting for other syncs",
  };
  yield* exposition.histogram(
    family,
    syncTimes.map(([files, times]) => ({
      labels: `${serverLabel},${labelled({ files })}`,
      view: inSeconds(times),
    })),
  );
}

function* accountMetrics(
  scrape: Scrape,
  accounts: readonly ApiAccount[],
  labels: Labels,
): Generator<string> {
  const prefix = `${scrape.jetStream}_account_`;
  const unsigned = (limit: number): number => (limit < 0 ? unlimited : limit);
  const columns: readonly Column<ApiAccount>[] = [
    {
      ...named(prefix, "max_memory", "Memory limit of the account, in bytes"),
      value: (account) => unsigned(account.bytesUsed().limits.maxMemory),
    },
    {
      ...named(prefix, "max_storage", "Disk limit of the account, in bytes"),
      value: (account) => unsigned(account.bytesUsed().limits.maxStorage),
    },
    {
      ...named(prefix, "memory_used", "Memory used on all servers of the cluster, in bytes"),
      value: (account) => account.bytesUsed().memory,
    },
    {
      ...named(prefix, "storage_used", "Disk used on all servers of the cluster, in bytes"),
      value: (account) => account.bytesUsed().storage,
    },
  ];
  yield* scrape.exposition.table(
    columns,
    scrape.limited("JetStream accounts", accounts),
    (one) => `${labels},${scrape.accountLabels(one.name)}`,
  );
}

function rowOf(
  scrape: Scrape,
  jetStream: JetStreamView,
  stream: ApiStream,
  labels: Labels,
): StreamRow {
  const { account, name } = stream.access;
  const group = jetStream.context.cluster?.status.clusterInfo(account, name) as
    | GroupStatus
    | undefined;
  const ownName = scrape.view.identity().name;
  const leader = group === undefined ? ownName : (group.leader ?? "");
  const isLeader = leader === ownName;
  const names = labelled({
    stream_name: readableText(name),
    stream_leader: leader,
    is_stream_leader: String(isLeader),
    stream_raft_group: group?.raft_group ?? "",
  });
  return {
    stream,
    leader,
    isLeader,
    replicas: isLeader ? (group?.replicas ?? []) : [],
    labels: `${labels},${scrape.accountLabels(account)},${names}`,
  };
}

function* streamMetrics(scrape: Scrape, rows: readonly StreamRow[]): Generator<string> {
  const prefix = `${scrape.jetStream}_stream_`;
  const of = (
    name: string,
    help: string,
    value: (stream: ApiStream) => number,
  ): Column<StreamRow> => ({ ...named(prefix, name, help), value: ({ stream }) => value(stream) });
  const columns: readonly Column<StreamRow>[] = [
    of("total_messages", "Messages stored", ({ access }) => access.store.state.messages),
    of("total_bytes", "Bytes stored", ({ access }) => access.store.state.bytes),
    of("first_seq", "Sequence of the first message", ({ access }) => firstSequenceOf(access)),
    of("last_seq", "Sequence of the last message", ({ access }) => access.store.state.lastSequence),
    of("consumer_count", "Consumers", reportedConsumerCount),
    of("subject_count", "Subjects with messages", ({ access }) => access.store.state.subjects),
    of(
      "limit_messages",
      "Message limit of the stream; -1 means unlimited",
      ({ access }) => access.config.maxMessages,
    ),
    of(
      "limit_bytes",
      "Byte limit of the stream; -1 means unlimited",
      ({ access }) => access.config.maxBytes,
    ),
    {
      name: "midge_stream_lost_messages",
      help: "Stored messages that can no longer be read",
      value: ({ stream }) => stream.access.store.integrity?.lost.size ?? 0,
    },
    integrityColumn("damaged_segments", "Segment files found damaged", "damagedSegments"),
    integrityColumn("repaired_messages", "Messages restored after damage", "repairedMessages"),
    integrityColumn(
      "divergent_messages",
      "Messages in which this replica differed from the others",
      "divergentMessages",
    ),
    {
      name: "midge_stream_offline",
      help: "1 if the stream could not be recovered and is offline",
      value: ({ stream }) => Number(stream.offlineReason !== ""),
    },
  ];
  yield* scrape.exposition.table(columns, rows, ({ labels }) => labels);
  const originsOf = (
    kind: string,
    statusOf: (stream: ApiStream) => readonly SourceStatus[],
  ): Generator<string> => originMetrics(scrape, kind, rows, statusOf);
  yield* originsOf("source", (stream) => stream.sourceStatus());
  yield* originsOf("mirror", (stream) => {
    const mirror = stream.mirrorStatus();
    return mirror === null ? [] : [mirror];
  });
  yield* replicaMetrics(scrape, rows);
}

function* originMetrics(
  scrape: Scrape,
  kind: string,
  rows: readonly StreamRow[],
  statusOf: (stream: ApiStream) => readonly SourceStatus[],
): Generator<string> {
  type Origin = readonly [status: SourceStatus, of: StreamRow];
  const prefix = `${scrape.jetStream}_stream_${kind}_`;
  const columns: readonly Column<Origin>[] = [
    {
      ...named(
        prefix,
        "lag",
        "Number of messages that the mirror or source is behind its origin stream",
      ),
      value: ([{ lag }]) => lag,
    },
    {
      ...named(
        prefix,
        "active_duration_ns",
        "Nanoseconds since the last contact with the origin stream; -1 means never",
      ),
      value: ([{ activeNanos }]) => Number(activeNanos ?? -1n),
    },
  ];
  const origins = below(rows, (row) => statusOf(row.stream).map((status): Origin => [status, row]));
  yield* scrape.exposition.table(columns, scrape.limited(`${kind}s`, origins), ([status, row]) => {
    const origin = labelled({
      [`${kind}_name`]: readableText(status.name),
      [`${kind}_api`]: status.external?.api ?? "",
      [`${kind}_deliver`]: status.external?.deliver ?? "",
    });
    return `${row.labels},${origin}`;
  });
}

/** Yields each stream's items, followed by a null at which the work can be interrupted. */
function* below<Item>(
  rows: readonly StreamRow[],
  itemsOf: (row: StreamRow) => Iterable<Item>,
): Generator<Item | null> {
  for (const row of rows) {
    yield* itemsOf(row);
    yield null;
  }
}

type Replica = readonly [replica: ReplicaStatus, group: Labels];

/** Meta group replicas have their own metrics, because they belong to no stream. */
function* groupMetrics(
  scrape: Scrape,
  count: number,
  meta: GroupStatus,
  labels: Labels,
): Generator<string> {
  const prefix = "midge_raft_";
  const columns: readonly Column<void>[] = [
    { ...named(prefix, "groups", "Raft groups with a replica on this server"), value: () => count },
    {
      ...named(prefix, "has_meta_leader", "1 if the cluster has a meta leader"),
      value: () => Number((meta.leader ?? "") !== ""),
    },
  ];
  yield* scrape.exposition.numbers(columns, labels);
  const others = (meta.replicas ?? []).map((replica): Replica => [replica, labels]);
  yield* replicaTable(scrape, "midge_raft_meta_replica_", others);
}

/** Covers only streams whose leader is this server, because only the leader knows the replicas' progress. */
function* replicaMetrics(scrape: Scrape, rows: readonly StreamRow[]): Generator<string> {
  const replicas = below(rows, (row) =>
    row.replicas.map((replica): Replica => [replica, row.labels]),
  );
  yield* replicaTable(scrape, "midge_raft_replica_", scrape.limited("replicas", replicas));
}

function replicaTable(
  { exposition }: Scrape,
  prefix: string,
  replicas: Iterable<Replica | null>,
): Generator<string> {
  const columns: readonly Column<Replica>[] = [
    {
      ...named(prefix, "lag", "Number of log entries that the replica is behind the leader"),
      value: ([{ lag }]) => lag ?? 0,
    },
    {
      ...named(prefix, "current", "1 if the replica is online and up to date"),
      value: ([{ current }]) => Number(current),
    },
    {
      ...named(
        prefix,
        "silent_seconds",
        "Seconds since the last contact with the replica's server",
      ),
      value: ([{ active }]) => active / nanosPerSecond,
    },
  ];
  return exposition.table(
    columns,
    replicas,
    ([{ name }, labels]) => `${labels},${labelled({ replica: name })}`,
  );
}

interface ConsumerRow {
  readonly consumer: ApiConsumer;
  readonly status: ConsumerStatus;
  readonly of: StreamRow;
}

function consumerColumns(scrape: Scrape): readonly Column<ConsumerRow>[] {
  const since = ({ lastActiveNanos: last }: ConsumerPosition): number | null =>
    last === null ? null : Math.max(0, Number(scrape.view.nowNanos() - last)) / nanosPerSecond;
  const prefix = `${scrape.jetStream}_consumer_`;
  const of = (
    name: string,
    help: string,
    value: (status: ConsumerStatus) => number | null,
  ): Column<ConsumerRow> => ({
    ...named(prefix, name, help),
    value: ({ status }) => value(status),
  });
  return [
    of(
      "delivered_consumer_seq",
      "Consumer sequence of the last delivery",
      ({ delivered }) => delivered.consumerSequence,
    ),
    of(
      "delivered_stream_seq",
      "Stream sequence of the last delivered message",
      (one) => one.delivered.streamSequence,
    ),
    of("num_ack_pending", "Messages delivered and not acknowledged", (one) => one.ackPending),
    of("num_redelivered", "Messages delivered more than once", ({ redelivered }) => redelivered),
    of("num_waiting", "Pull requests waiting for messages", ({ waiting }) => waiting),
    {
      ...named(prefix, "num_pending", "Messages not delivered yet; 0 on a follower"),
      value: ({ consumer, status }) => reportedPending(consumer, status.pending),
    },
    of("last_delivery_seconds", "Seconds since the last delivery", (one) => since(one.delivered)),
    of("last_ack_seconds", "Seconds since the last acknowledgement", (one) => since(one.ackFloor)),
    of(
      "ack_floor_stream_seq",
      "Stream sequence up to which all messages are acknowledged",
      (one) => one.ackFloor.streamSequence,
    ),
    of(
      "ack_floor_consumer_seq",
      "Consumer sequence up to which all deliveries are acknowledged",
      (one) => one.ackFloor.consumerSequence,
    ),
    ...keyOrderColumns,
  ];
}

function keyOrderColumn(
  name: string,
  help: string,
  value: (status: KeyOrderStatus) => number,
): Column<ConsumerRow> {
  return {
    ...named("midge_consumer_order_", name, help),
    value: ({ status, of }) => (status.keyOrder && of.isLeader ? value(status.keyOrder) : null),
  };
}

/** Only the leader of a consumer with ordering per key reports these. Keys are not labels, because their number is unbounded. */
const keyOrderColumns: readonly Column<ConsumerRow>[] = [
  keyOrderColumn(
    "keys_in_flight",
    "Keys with an unacknowledged message",
    (one) => one.keysInFlight,
  ),
  keyOrderColumn(
    "held_messages",
    "Messages held back because their key is busy",
    (one) => one.heldBack,
  ),
  keyOrderColumn(
    "blocked_keys",
    "Keys blocked by a message that ran out of deliveries",
    (one) => one.blockedKeys,
  ),
  keyOrderColumn(
    "longest_blocked_seconds",
    "Seconds that the longest-blocked key has waited for one message",
    (one) =>
      maxOf(
        one.longestBlocked.map(({ seconds }) => seconds),
        0,
      ),
  ),
  keyOrderColumn(
    "limit_reached",
    "1 while a limit of key ordering makes later messages wait",
    (one) => Number(one.limit !== ""),
  ),
];

function* consumerMetrics(scrape: Scrape, rows: readonly StreamRow[]): Generator<string> {
  const consumers = below(rows, (row) =>
    reportedConsumers(row.stream).map((consumer) => ({ consumer, of: row })),
  );
  const listed = Iterator.from(scrape.limited("consumers", consumers)).map(
    (one): ConsumerRow | null => one && { ...one, status: one.consumer.status() },
  );
  yield* scrape.exposition.table(
    consumerColumns(scrape),
    listed,
    ({ consumer, of: { labels, leader, isLeader } }) => {
      const names = labelled({
        consumer_name: readableText(consumer.name),
        consumer_leader: leader,
        is_consumer_leader: String(isLeader),
        consumer_desc: consumer.config.description,
      });
      return `${labels},${names}`;
    },
  );
}
