// Renders the JetStream endpoints: /jsz, with totals and the details of accounts, streams and
// consumers, and /raftz.

import type { Gradual } from "../../base/gradual.ts";
import { sorted } from "../../base/gradual-sort.ts";
import { accepted, refused } from "../../base/result.ts";
import { exactInteger } from "../../formats/exact-json.ts";
import { omitEmpty, sortedMap } from "../../formats/go-json.ts";
import { goTime } from "../../formats/go-time.ts";
import { GradualList, GradualValue } from "../../formats/gradual-json.ts";
import type { ApiAccount, ApiConsumer, ApiStream } from "../../jetstream/public/status.ts";
import {
  consumerInfoJson,
  listedConfigJson,
  replicasOf,
  sourceStatusJson,
  stateJson,
  tierStatusJson,
  withoutOrderingKeys,
} from "../../jetstream/public/status-json.ts";
import {
  type JetStreamStats,
  jetStreamConfigBody,
  jetStreamLimitsBody,
  jetStreamStatsBody,
} from "../../system/jetstream-stats.ts";
import type { JetStreamView, ServerView } from "../server-view.ts";
import type { PageResult } from "./page-result.ts";
import { sliceWindow, windowOf } from "./window.ts";

/** "No limit" (-1) as an unsigned 64-bit number. */
const unlimited = exactInteger(2n ** 64n - 1n);
const scanBatchSize = 100;
/** A stream with up to this many consumers is written to /jsz in one piece. */
const maxConsumersAtOnce = 4;
/** The same for the streams of an account, if their consumers are not listed. */
const maxStreamsAtOnce = 4;
/** The accounts, or streams without consumers, that one step lists. A lazy item ends the step. */
const itemsPerStep = 8;

export interface JszOptions {
  /** "" selects all accounts. */
  readonly account: string;
  readonly accounts: boolean;
  readonly streams: boolean;
  readonly consumers: boolean;
  readonly directConsumers: boolean;
  readonly config: boolean;
  readonly leaderOnly: boolean;
  readonly offset: number;
  readonly limit: number;
  readonly raft: boolean;
  readonly streamLeaderOnly: boolean;
  /** Ordering keys are user data, so only requests in the system account receive them. */
  readonly showsOrderingKeys: boolean;
}

/** What the details of all accounts and streams in one response are built from. */
interface Listing {
  readonly view: ServerView;
  readonly jetStream: JetStreamView;
  readonly options: JszOptions;
  /** The `cluster` block of a stream on a standalone server. */
  readonly standalone: object;
}

function listingOf(view: ServerView, jetStream: JetStreamView, options: JszOptions): Listing {
  return { view, jetStream, options, standalone: { leader: view.identity().name } };
}

export const noRaftNodes = "No Raft nodes registered";

/** Whether this server is the meta leader. A standalone server counts as one. */
export function isMetaLeader(jetStream: JetStreamView | null): boolean {
  return jetStream !== null && (jetStream.context.cluster?.status.isLeading ?? true);
}

export function jsz(view: ServerView, options: JszOptions): PageResult {
  const jetStream = view.jetStream();
  const stats = reportedJetStreamStats(view);
  if (options.leaderOnly && !isMetaLeader(jetStream)) {
    return refused("filtered response: not leader");
  }
  if (jetStream === null || stats === null) {
    return accepted(disabled(view));
  }
  const enabled = [...jetStream.accounts].filter(({ isEnabled }) => isEnabled);
  const listing = listingOf(view, jetStream, options);
  return accepted(
    new GradualValue(function* (): Gradual<object> {
      return {
        ...jetStreamStatsBody(stats),
        ...head(view),
        config: jetStreamConfigBody(stats),
        limits: jetStreamLimitsBody(stats),
        ...(yield* sums(jetStream, enabled, options.raft)),
        tiered_storage: tieredStorageBody(view, jetStream),
        meta_cluster: stats.metaGroup ?? undefined,
        account_details: listUnlessEmpty(selected(enabled, options), (account) =>
          accountBody(listing, account),
        ),
        total: enabled.length,
      };
    }),
  );
}

/** Renders a single account, for system requests about that account. */
export function jszOfAccount(view: ServerView, options: JszOptions): PageResult {
  const jetStream = view.jetStream();
  if (jetStream === null) {
    return refused("jetstream not enabled");
  }
  const { account: name } = options;
  if (view.accountTraffic(name) === undefined) {
    return refused(`account ${JSON.stringify(name)} not found`);
  }
  const account = jetStream.account(name);
  return account?.isEnabled
    ? accepted(accountBody(listingOf(view, jetStream, options), account))
    : refused(`account ${JSON.stringify(name)} not jetstream enabled`);
}

function disabled(view: ServerView): object {
  return {
    memory: 0,
    storage: 0,
    reserved_memory: 0,
    reserved_storage: 0,
    accounts: 0,
    ha_assets: 0,
    api: { level: 0, total: 0, errors: 0 },
    ...head(view),
    disabled: true,
    config: { max_memory: 0, max_storage: 0 },
    streams: 0,
    consumers: 0,
    messages: 0,
    bytes: 0,
    total: 0,
  };
}

/** Omitted on a server without `tiered_storage`. */
function tieredStorageBody(
  view: ServerView,
  { context, resources, stores }: JetStreamView,
): object | undefined {
  const { deletions } = stores.status;
  return context.tieredStorage
    ? {
        url: context.tieredStorage.url,
        remote_bytes: resources.remote.bytes,
        max_remote_bytes: view.options().jetStream.tieredStorage?.maxRemoteBytes ?? undefined,
        deleted_streams: omitEmpty(deletions?.streams ?? 0),
        deletion_error: deletions?.problem ?? undefined,
      }
    : undefined;
}

function head(view: ServerView): object {
  return { server_id: view.identity().id, now: goTime(view.nowNanos()) };
}

/** A standalone server is the leader of all its streams. */
function isLocalLeader({ context }: JetStreamView, { access }: ApiStream): boolean {
  return context.cluster?.status.leads(access.account, access.name) ?? true;
}

function* sums(
  jetStream: JetStreamView,
  accounts: readonly ApiAccount[],
  includesLeaders: boolean,
): Gradual<object> {
  const leaders = { streams: 0, consumers: 0 };
  const totals = { streams: 0, consumers: 0, messages: 0, bytes: 0 };
  for (const account of accounts) {
    for (const stream of account.streams()) {
      const consumerCount = reportedConsumerCount(stream);
      const { messages, bytes } = stream.access.store.state;
      if (includesLeaders && isLocalLeader(jetStream, stream)) {
        leaders.streams += 1;
        leaders.consumers += consumerCount;
      }
      totals.consumers += consumerCount;
      totals.messages += messages;
      totals.bytes += bytes;
      if (++totals.streams % scanBatchSize === 0) {
        yield;
      }
    }
  }
  const { streams, consumers, ...stored } = totals;
  return {
    streams,
    streams_leader: omitEmpty(leaders.streams),
    consumers,
    consumers_leader: omitEmpty(leaders.consumers),
    ...stored,
  };
}

function selected(accounts: readonly ApiAccount[], options: JszOptions): readonly ApiAccount[] {
  const named = accounts.filter(({ name }) => name === options.account);
  if (named.length > 0) {
    return named;
  }
  const areStreamsOfAll = (options.streams || options.consumers) && options.account === "";
  if (!options.accounts && !areStreamsOfAll) {
    return [];
  }
  const inOrder = accounts.toSorted((one, other) => (one.name < other.name ? -1 : 1));
  return options.limit < 0
    ? inOrder
    : sliceWindow(inOrder, windowOf(options.offset, options.limit));
}

function accountBody(listing: Listing, account: ApiAccount): object {
  const { view, jetStream, options } = listing;
  const { memory, storage, remote = 0, limits } = account.bytesUsed();
  const { total, errors, inflight } = account.counts;
  const includesStreams = options.streams || options.consumers;
  const streams = includesStreams
    ? [...account.streams()].filter(
        (one) => !options.streamLeaderOnly || isLocalLeader(jetStream, one),
      )
    : [];
  return {
    name: view.accountTraffic(account.name)?.nameTag ?? account.name,
    id: account.name,
    memory,
    storage,
    remote_bytes: omitEmpty(remote),
    reserved_memory: unsigned(limits.maxMemory),
    reserved_storage: unsigned(limits.maxStorage),
    accounts: 0,
    ha_assets: 0,
    api: { level: 0, total, errors, inflight: omitEmpty(inflight) },
    stream_detail: streams.length === 0 ? undefined : streamDetails(listing, streams),
  };
}

/** Sorted by name. */
function streamDetails(listing: Listing, streams: readonly ApiStream[]): object {
  const body = (stream: ApiStream): object => streamBody(listing, stream);
  if (streams.length <= maxStreamsAtOnce && !listing.options.consumers) {
    return streams.toSorted(byName).map(body);
  }
  return new GradualValue(function* () {
    return new GradualList(
      yield* sorted(streams, byName),
      body,
      listing.options.consumers ? 1 : itemsPerStep,
    );
  });
}

function byName(one: ApiStream, other: ApiStream): number {
  return one.access.name < other.access.name ? -1 : 1;
}

function listUnlessEmpty<Item>(
  items: readonly Item[],
  make: (item: Item) => object,
): GradualList<Item> | undefined {
  return items.length === 0 ? undefined : new GradualList(items, make, itemsPerStep);
}

function unsigned(limit: number): unknown {
  return limit < 0 ? unlimited : limit;
}

/** Omitted unless something was found since the server started. */
function integrityBody({ access }: ApiStream): object | undefined {
  const counts = access.store.integrity?.counts;
  return counts === undefined ||
    counts.damagedSegments + counts.repairedMessages + counts.divergentMessages === 0
    ? undefined
    : {
        damaged_segments: counts.damagedSegments,
        repaired_messages: counts.repairedMessages,
        divergent_messages: counts.divergentMessages,
      };
}

function consumerDetails(
  { jetStream, options }: Listing,
  stream: ApiStream,
  consumers: readonly ApiConsumer[],
): object {
  const counted = (consumer: ApiConsumer): object => {
    const status = consumer.status(false);
    const full = consumerInfoJson(jetStream.context, stream, consumer, true, status);
    const info = options.showsOrderingKeys ? full : withoutOrderingKeys(full);
    return options.config ? info : { ...info, config: undefined };
  };
  if (consumers.length <= maxConsumersAtOnce && !consumers.some((one) => one.advanceCount?.())) {
    return consumers.map(counted);
  }
  // Autoscalers read `num_pending`, which is only an upper bound during a count.
  function* afterCount(consumer: ApiConsumer): Gradual<object> {
    while (consumer.advanceCount?.()) {
      yield;
    }
    return counted(consumer);
  }
  return new GradualList(consumers, (consumer) =>
    consumer.advanceCount?.() ? new GradualValue(() => afterCount(consumer)) : counted(consumer),
  );
}

function streamBody(listing: Listing, stream: ApiStream): object {
  const { jetStream, options } = listing;
  const { access } = stream;
  const mirror = stream.mirrorStatus();
  const sources = stream.sourceStatus();
  const listed = options.consumers ? [...reportedConsumers(stream)] : [];
  const includesDirect = options.consumers && options.directConsumers;
  const direct = includesDirect ? [...jetStream.directConsumersOf(stream)] : [];
  const state = stateJson(stream);
  const consumerCount = reportedConsumerCount(stream);
  const status = jetStream.context.cluster?.status;
  const group = options.raft ? status?.groupOf(access.account, access.name) : undefined;
  return {
    name: access.name,
    created: goTime(access.createdNanos),
    cluster: status?.clusterInfo(access.account, access.name) ?? listing.standalone,
    config: options.config ? listedConfigJson(access.config) : undefined,
    state:
      consumerCount === stream.consumerCount ? state : { ...state, consumer_count: consumerCount },
    integrity: integrityBody(stream),
    tiered_storage: access.tiering ? tierStatusJson(access.tiering.status) : undefined,
    consumer_detail: listed.length === 0 ? undefined : consumerDetails(listing, stream, listed),
    direct_consumer_detail:
      direct.length === 0 ? undefined : consumerDetails(listing, stream, direct),
    mirror: mirror === null ? undefined : sourceStatusJson(mirror),
    sources: omitEmpty(sources.map(sourceStatusJson)),
    stream_raft_group: group,
    consumer_raft_groups:
      group === undefined
        ? undefined
        : omitEmpty(
            listed.map(({ name }) => ({ name, raft_group: consumerGroupName(group, name) })),
          ),
  };
}

/**
 * A consumer shares its stream's Raft group, but `nats server consumer-check` identifies a consumer
 * by the name of its group, and splits that name at "/" and "|".
 */
function consumerGroupName(streamGroup: string, consumer: string): string {
  return `${streamGroup}.${consumer.replace(/[%/|]/g, encodeURIComponent)}`;
}

/**
 * Selects the consumers that /jsz and /metrics report on this server. Dashboards sum these values
 * over all servers, so a follower reports what it does in nats-server: no pending count, and
 * nothing about a consumer that is configured with one replica.
 */
export function* reportedConsumers(stream: ApiStream): Generator<ApiConsumer> {
  for (const consumer of stream.consumers()) {
    if (consumer.isFollower !== true || replicasOf(stream.access, consumer.config) > 1) {
      yield consumer;
    }
  }
}

export function reportedConsumerCount(stream: ApiStream): number {
  return stream.access.config.replicas > 1
    ? reportedConsumers(stream).reduce((count) => count + 1, 0)
    : stream.consumerCount;
}

/**
 * Adjusts JetStream's stats for the monitoring endpoints, which show the store directory as
 * configured, not as an absolute path. Returns null if JetStream is disabled.
 */
export function reportedJetStreamStats(view: ServerView): JetStreamStats | null {
  const stats = view.jetStreamStats();
  const { storeDir } = view.options().jetStream;
  if (stats === null || stats.storeDirectory === "" || storeDir === null) {
    return stats;
  }
  return storeDir.startsWith("/")
    ? stats
    : { ...stats, storeDirectory: shortest(`${storeDir}/jetstream`) };
}

/** Normalises the path by resolving `.`, `..` and empty segments. */
function shortest(relativePath: string): string {
  const steps: string[] = [];
  for (const step of relativePath.split("/")) {
    if (step === ".." && steps.length > 0 && steps.at(-1) !== "..") {
      steps.pop();
    } else if (step !== "" && step !== ".") {
      steps.push(step);
    }
  }
  return steps.join("/");
}

/**
 * Renders /raftz: the Raft groups that this server is a member of. Keyed by account, then by group
 * name. "" selects the system account, or all groups. Returns null on a standalone server.
 */
export function raftz(view: ServerView, account: string, group: string): object | null {
  const cluster = view.jetStream()?.context.cluster ?? null;
  const owner = account === "" ? (view.systemAccount() ?? "") : account;
  if (cluster === null) {
    return null;
  }
  const groups = Object.entries(cluster.status.groups(owner)).filter(
    ([name]) => group === "" || name === group,
  );
  return groups.length > 0 ? { [owner]: sortedMap(Object.fromEntries(groups)) } : {};
}
