// Produces the JetStream metrics: server totals, accounts, streams with their mirrors and sources,
// consumers, replicas and sync times.

import { millisPerSecond, nanosPerSecond } from "../../base/time-units.ts";
import type {
  ApiAccount,
  ApiConsumer,
  ApiStream,
  ClusterStatus,
  ConsumerPosition,
  ConsumerStatus,
  IntegrityCounts,
  KeyOrderStatus,
  ScrubStatus,
  SourceStatus,
  StoresStatus,
} from "../../jetstream/public/status.ts";
import { firstSequenceOf } from "../../jetstream/public/status-json.ts";
import type { JetStreamStats } from "../../system/jetstream-stats.ts";
import { reportedConsumerCount, reportedConsumers } from "../pages/jsz.ts";
import type { JetStreamView } from "../server-view.ts";
import { type Column, type Columns, inSeconds, type Labels, labelled } from "./exposition.ts";
import type { Scrape } from "./scrape.ts";
import { tierColumns } from "./tier-metrics.ts";

/** "No limit" (-1) as an unsigned 64-bit number. */
const unlimited = 2 ** 64;

interface StreamRow {
  readonly stream: ApiStream;
  readonly access: ApiStream["access"];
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
  const isOff = jetStream === null || stats === null;
  const disabled = `${scrape.jetStream}_server_jetstream_disabled`;
  yield exposition.single(labels, disabled, "1 if JetStream is disabled", Number(isOff));
  if (isOff) {
    return;
  }
  const enabled = [...jetStream.accounts].filter(({ isEnabled }) => isEnabled);
  yield* totals(scrape, stats, enabled, labels);
  yield* storageMetrics(scrape, jetStream);
  if (status !== null) {
    yield* groupMetrics(scrape, status.groupCount, meta, labels);
    yield clockMetric(scrape, status, labels);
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
  const total = { streams: 0, consumers: 0, messages: 0, bytes: 0 };
  for (const stream of streamsOf(accounts)) {
    const { messages, bytes } = stream.access.store.state;
    total.streams++;
    total.consumers += reportedConsumerCount(stream);
    total.messages += messages;
    total.bytes += bytes;
    yield "";
  }
  const gauge = (name: string, help: string, value: number): string =>
    scrape.exposition.single(labels, `${scrape.jetStream}_server_${name}`, help, value);
  yield gauge("total_streams", "Streams", total.streams);
  yield gauge("total_consumers", "Consumers", total.consumers);
  yield gauge("total_messages", "Messages stored", total.messages);
  yield gauge("total_message_bytes", "Bytes stored", total.bytes);
  yield gauge("max_memory", "Memory limit for streams, in bytes", maxMemory);
  yield gauge("max_storage", "Disk limit for streams, in bytes", maxStore);
}

const scrubColumns: Columns<ScrubStatus> = {
  bytes: ["Bytes whose checksums the scrubber has verified", (one) => one.checkedBytes, "counter"],
  passes: ["Completed scrubber passes over all streams", (one) => one.passes, "counter"],
  damaged_segments: [
    "Damaged segment files the scrubber found",
    (one) => one.damagedSegments,
    "counter",
  ],
  read_errors: ["Segment files the scrubber could not read", (one) => one.readErrors, "counter"],
};

const spaceColumns: Columns<NonNullable<StoresStatus["space"]>> = {
  room_bytes: ["Disk space that is left for new messages", (one) => one.roomBytes],
  reserve_bytes: ["Disk space that is kept for purges and consumers", (one) => one.reserveBytes],
  preallocated_bytes: [
    "The part of the reserve that other programs cannot use",
    (one) => one.preallocatedBytes,
  ],
};

function* storageMetrics(
  scrape: Scrape,
  { syncTimes, stores, context, resources }: JetStreamView,
): Generator<string> {
  const { exposition, serverLabel } = scrape;
  yield* exposition.histogram(
    "midge_storage_sync_duration_seconds",
    "Duration of file syncs, including time spent waiting for other syncs",
    syncTimes.map(([files, times]) => ({
      labels: `${serverLabel},${labelled({ files })}`,
      view: inSeconds(times),
    })),
  );
  const { scrub = null, space = null, deletions } = stores.status;
  const measured = Number.isFinite(space?.roomBytes) ? space : null;
  yield* exposition.table("midge_storage_", spaceColumns, [measured], () => serverLabel);
  if (context.cluster) {
    const { bytes } = context.cluster.status.asideSize();
    const help = "Size of the data that was set aside for an operator";
    yield exposition.single(serverLabel, "midge_storage_set_aside_bytes", help, bytes);
  }
  yield* exposition.table("midge_scrub_", scrubColumns, [scrub], () => serverLabel);
  if (context.tieredStorage) {
    const gauge = (name: string, help: string, value: number): string =>
      exposition.single(serverLabel, `midge_tier_${name}`, help, value);
    yield gauge(
      "remote_bytes",
      "Size of the objects of all streams of the cluster",
      resources.remote.bytes,
    );
    yield gauge(
      "deleted_streams",
      "Deleted streams whose objects may still be in the bucket",
      deletions?.streams ?? 0,
    );
  }
}

function* accountMetrics(
  scrape: Scrape,
  accounts: readonly ApiAccount[],
  labels: Labels,
): Generator<string> {
  const unsigned = (limit: number): number => (limit < 0 ? unlimited : limit);
  const columns: Columns<ApiAccount> = {
    max_memory: [
      "Memory limit of the account, in bytes",
      (account) => unsigned(account.bytesUsed().limits.maxMemory),
    ],
    max_storage: [
      "Disk limit of the account, in bytes",
      (account) => unsigned(account.bytesUsed().limits.maxStorage),
    ],
    memory_used: [
      "Memory used on all servers of the cluster, in bytes",
      (account) => account.bytesUsed().memory,
    ],
    storage_used: [
      "Disk used on all servers of the cluster, in bytes",
      (account) => account.bytesUsed().storage,
    ],
  };
  yield* scrape.exposition.table(
    `${scrape.jetStream}_account_`,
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
    stream_name: name,
    stream_leader: leader,
    is_stream_leader: String(isLeader),
    stream_raft_group: group?.raft_group ?? "",
  });
  return {
    stream,
    access: stream.access,
    leader,
    isLeader,
    replicas: isLeader ? (group?.replicas ?? []) : [],
    labels: `${labels},${scrape.accountLabels(account)},${names}`,
  };
}

const streamColumns: Columns<StreamRow> = {
  total_messages: ["Messages stored", ({ access }) => access.store.state.messages],
  total_bytes: ["Bytes stored", ({ access }) => access.store.state.bytes],
  first_seq: ["Sequence of the first message", ({ access }) => firstSequenceOf(access)],
  last_seq: ["Sequence of the last message", ({ access }) => access.store.state.lastSequence],
  consumer_count: ["Consumers", ({ stream }) => reportedConsumerCount(stream)],
  subject_count: ["Subjects with messages", ({ access }) => access.store.state.subjects],
  limit_messages: [
    "Message limit of the stream; -1 means unlimited",
    ({ access }) => access.config.maxMessages,
  ],
  limit_bytes: [
    "Byte limit of the stream; -1 means unlimited",
    ({ access }) => access.config.maxBytes,
  ],
};

function integrityColumn(help: string, field: keyof IntegrityCounts): Column<StreamRow> {
  return [help, ({ access }) => access.store.integrity?.counts[field] ?? 0, "counter"];
}

const damageColumns: Columns<StreamRow> = {
  lost_messages: [
    "Stored messages that can no longer be read",
    ({ access }) => access.store.integrity?.lost.size ?? 0,
  ],
  damaged_segments: integrityColumn("Segment files found damaged", "damagedSegments"),
  repaired_messages: integrityColumn("Messages restored after damage", "repairedMessages"),
  divergent_messages: integrityColumn(
    "Messages in which this replica differed from the others",
    "divergentMessages",
  ),
  offline: [
    "1 if the stream could not be recovered and is offline",
    ({ stream }) => Number(stream.offlineReason !== ""),
  ],
};

function* streamMetrics(scrape: Scrape, rows: readonly StreamRow[]): Generator<string> {
  const { exposition, jetStream } = scrape;
  yield* exposition.table(`${jetStream}_stream_`, streamColumns, rows, labelsOf);
  yield* exposition.table("midge_stream_", damageColumns, rows, labelsOf);
  const tiered = rows
    .values()
    .map(({ access, labels }) => (access.tiering ? { ...access.tiering.status, labels } : null));
  yield* exposition.table("midge_stream_tier_", tierColumns, tiered, labelsOf);
  yield* originMetrics(scrape, "source", rows, (stream) => stream.sourceStatus());
  yield* originMetrics(scrape, "mirror", rows, (stream) => {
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
  type Origin = readonly [status: SourceStatus, labels: Labels];
  const prefix = `${scrape.jetStream}_stream_${kind}_`;
  const columns: Columns<Origin> = {
    lag: [
      "Number of messages that the mirror or source is behind its origin stream",
      ([{ lag }]) => lag,
    ],
    active_duration_ns: [
      "Nanoseconds since the last contact with the origin stream; -1 means never",
      ([{ activeNanos }]) => Number(activeNanos ?? -1n),
    ],
  };
  function* originsOf(row: StreamRow): Generator<Origin> {
    const counts = new Map<Labels, number>();
    for (const status of statusOf(row.stream)) {
      const origin = labelled({
        [`${kind}_name`]: status.name,
        [`${kind}_api`]: status.external?.api ?? "",
        [`${kind}_deliver`]: status.external?.deliver ?? "",
      });
      const earlier = counts.get(origin) ?? 0;
      counts.set(origin, earlier + 1);
      // The first source of an origin has only the labels of the Prometheus exporter for NATS.
      const index = earlier === 0 ? "" : `,${kind}_index="${earlier}"`;
      yield [status, `${row.labels},${origin}${index}`];
    }
  }
  const listed = scrape.limited(`${kind}s`, below(rows, originsOf));
  yield* scrape.exposition.table(prefix, columns, listed, ([, labels]) => labels);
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
function clockMetric({ view, exposition }: Scrape, status: ClusterStatus, labels: Labels): string {
  const own = status.registeredName(status.identity.peer) ?? view.identity().name;
  const wrong = status.members().find((one) => one.name === own && one.clockOffsetMillis !== 0);
  return exposition.single(
    labels,
    "midge_clock_offset_seconds",
    "How far the server's clock is ahead of a majority of the servers; 0 if they agree",
    Math.round((wrong?.clockOffsetMillis ?? 0) / millisPerSecond),
  );
}

function* groupMetrics(
  scrape: Scrape,
  count: number,
  meta: GroupStatus,
  labels: Labels,
): Generator<string> {
  const gauge = (name: string, help: string, value: number): string =>
    scrape.exposition.single(labels, `midge_raft_${name}`, help, value);
  yield gauge("groups", "Raft groups with a replica on this server", count);
  yield gauge("has_meta_leader", "1 if the cluster has a meta leader", meta.leader ? 1 : 0);
  const others = (meta.replicas ?? []).map((replica): Replica => [replica, labels]);
  yield* replicaTable(scrape, "midge_raft_meta_replica_", others);
}

/**
 * Covers only streams whose leader is this server, because only the leader knows the replicas'
 * progress.
 */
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
  const columns: Columns<Replica> = {
    lag: ["Number of log entries that the replica is behind the leader", ([{ lag }]) => lag ?? 0],
    current: ["1 if the replica is online and up to date", ([{ current }]) => Number(current)],
    silent_seconds: [
      "Seconds since the last contact with the replica's server",
      ([{ active }]) => active / nanosPerSecond,
    ],
  };
  return exposition.table(
    prefix,
    columns,
    replicas,
    ([{ name }, labels]) => `${labels},${labelled({ replica: name })}`,
  );
}

interface ConsumerRow extends ConsumerStatus {
  readonly consumer: ApiConsumer;
  readonly of: StreamRow;
  readonly labels: Labels;
  readonly oldestSeconds: number | null;
}

function consumerColumns(scrape: Scrape): Columns<ConsumerRow> {
  const since = ({ lastActiveNanos: last }: ConsumerPosition): number | null =>
    last === null ? null : Math.max(0, Number(scrape.view.nowNanos() - last)) / nanosPerSecond;
  return {
    delivered_consumer_seq: [
      "Consumer sequence of the last delivery",
      (one) => one.delivered.consumerSequence,
    ],
    delivered_stream_seq: [
      "Stream sequence of the last delivered message",
      (one) => one.delivered.streamSequence,
    ],
    num_ack_pending: ["Messages delivered and not acknowledged", (one) => one.ackPending],
    num_redelivered: ["Messages delivered more than once", (one) => one.redelivered],
    num_waiting: ["Pull requests waiting for messages", (one) => one.waiting],
    num_pending: ["Messages not delivered yet; 0 on a follower", (one) => one.pending],
    last_delivery_seconds: ["Seconds since the last delivery", (one) => since(one.delivered)],
    last_ack_seconds: ["Seconds since the last acknowledgement", (one) => since(one.ackFloor)],
    ack_floor_stream_seq: [
      "Stream sequence up to which all messages are acknowledged",
      (one) => one.ackFloor.streamSequence,
    ],
    ack_floor_consumer_seq: [
      "Consumer sequence up to which all deliveries are acknowledged",
      (one) => one.ackFloor.consumerSequence,
    ],
  };
}

/**
 * Only the leader of a consumer with ordering per key reports these. Keys are not labels, because
 * their number is unbounded.
 */
const keyOrderColumns: Columns<KeyOrderStatus> = {
  keys_in_flight: ["Keys with an unacknowledged message", (one) => one.keysInFlight],
  held_messages: ["Messages held back because their key is busy", (one) => one.backlogged],
  blocked_keys: ["Keys blocked by a message that ran out of deliveries", (one) => one.blockedKeys],
  longest_blocked_seconds: [
    "Seconds that the longest-blocked key has waited for one message",
    (one) => one.longestBlocked.reduce((max, { seconds }) => Math.max(max, seconds), 0),
  ],
  limit_reached: [
    "1 while a limit of key ordering makes later messages wait",
    (one) => Number(one.limit !== ""),
  ],
};

const fairColumns: Columns<ConsumerRow> = {
  waiting_keys: ["Keys with undelivered messages", ({ fair }) => fair?.waitingKeys ?? null],
  limit_reached: [
    "1 while a limit of fairness makes later messages wait",
    ({ fair }) => (fair ? Number(fair.limit !== "") : null),
  ],
};

/** The monitoring port belongs to no account, so a key's label is its rank and never its text. */
interface TopKeyRow {
  readonly waiting: number;
  readonly inFlight: number;
  readonly labels: Labels;
}

const topKeyColumns: Columns<TopKeyRow> = {
  waiting_messages: ["Undelivered messages of the key with this rank", (one) => one.waiting],
  in_flight_messages: ["Unacknowledged messages of the key with this rank", (one) => one.inFlight],
};

function topKeyRows({ fair, labels }: ConsumerRow): readonly TopKeyRow[] {
  return (fair?.topKeys ?? []).map(({ waiting, inFlight }, at) => ({
    waiting,
    inFlight,
    labels: `${labels},${labelled({ rank: String(at + 1) })}`,
  }));
}

const extensionColumns: Columns<ConsumerRow> = {
  oldest_unfinished_seconds: [
    "Age of the oldest message that is undelivered or unacknowledged; 0 if there is none",
    (one) => one.oldestSeconds,
  ],
  missed_messages: [
    "Messages that max_age, max_msgs or max_bytes removed before the consumer had finished them; 0 on a follower",
    ({ consumer }) => consumer.missed?.total ?? 0,
    "counter",
  ],
};

function* consumerMetrics(scrape: Scrape, streams: readonly StreamRow[]): Generator<string> {
  const { exposition, jetStream } = scrape;
  const consumers = below(streams, (row) =>
    reportedConsumers(row.stream).map((consumer) => ({ consumer, of: row })),
  );
  const rows: ConsumerRow[] = [];
  for (const one of scrape.limited("consumers", consumers)) {
    if (one !== null) {
      while (one.consumer.advanceCount?.()) {
        yield "";
      }
      const oldestSeconds = one.consumer.oldestUnfinished?.()?.seconds ?? null;
      const labels = consumerLabels(one.consumer, one.of);
      rows.push({ ...one.consumer.status(false), ...one, labels, oldestSeconds });
    }
    yield "";
  }
  yield* exposition.table(`${jetStream}_consumer_`, consumerColumns(scrape), rows, labelsOf);
  yield* exposition.table("midge_consumer_", extensionColumns, rows, labelsOf);
  const ordered = rows
    .values()
    .map((row) => (row.keyOrder && row.of.isLeader ? { ...row.keyOrder, row } : null));
  yield* exposition.table(
    "midge_consumer_order_",
    keyOrderColumns,
    ordered,
    ({ row }) => row.labels,
  );
  const fair = rows.filter((row) => row.fair && row.of.isLeader);
  yield* exposition.table("midge_consumer_fair_", fairColumns, fair, labelsOf);
  const topKeys = fair.values().flatMap(topKeyRows);
  yield* exposition.table("midge_consumer_fair_key_", topKeyColumns, topKeys, labelsOf);
}

function labelsOf(row: { readonly labels: Labels }): Labels {
  return row.labels;
}

function consumerLabels(consumer: ApiConsumer, { labels, leader, isLeader }: StreamRow): Labels {
  const names = labelled({
    consumer_name: consumer.name,
    consumer_leader: leader,
    is_consumer_leader: String(isLeader),
    consumer_desc: consumer.config.description,
  });
  return `${labels},${names}`;
}
