// JetStream as the server's statistics and pages show it: its configuration, what it holds, its limits. Plain numbers in,
// the members that tools know out.

import { omitEmpty } from "../base/go-json.ts";
import { nanosPerMilli } from "../base/time-units.ts";

/** Shown when everything is synced always: what the reference would use else. */
const defaultSyncMillis = 120_000;

export interface JetStreamStats {
  readonly maxMemory: number;
  readonly maxStore: number;
  readonly storeDirectory: string;
  /** 0 is always. */
  readonly syncIntervalMillis: number;
  /** "" is none. */
  readonly domain: string;
  readonly uniqueTag: string;
  readonly isStrict: boolean;
  /** Some size was left to the server. */
  readonly isDynamic: boolean;
  readonly memory: number;
  readonly storage: number;
  readonly reservedMemory: number;
  readonly reservedStorage: number;
  readonly accounts: number;
  /** Replicas with a log, and the part in the group of all servers. */
  readonly replicated: number;
  /** That group, as it is shown; null: the server is alone. */
  readonly metaGroup: object | null;
  /** Syncs of files that had to wait for others. */
  readonly diskWaits: {
    readonly waiters: number;
    readonly waits: number;
    readonly waitMillis: number;
    readonly maxWaitMillis: number;
  };
  readonly api: {
    readonly level: number;
    readonly total: number;
    readonly errors: number;
    readonly inflight: number;
  };
  /** 0 is not given. */
  readonly limits: {
    readonly maxRequestBatch: number;
    readonly defaultMaxConsumers: number;
    readonly maxAckPending: number;
    readonly maxHaAssets: number;
    readonly duplicateWindowMillis: number;
    readonly batch: {
      readonly maxInflightPerStream: number;
      readonly maxInflightTotal: number;
      readonly maxMessages: number;
      readonly timeoutMillis: number;
    };
  };
}

/** As it is written in a configuration. */
const unlimited = -1;

export function jetStreamConfigBody(stats: JetStreamStats): object {
  const isAlways = stats.syncIntervalMillis === 0;
  const syncMillis = isAlways ? defaultSyncMillis : stats.syncIntervalMillis;
  return {
    max_memory: stats.maxMemory,
    max_storage: stats.maxStore,
    store_dir: omitEmpty(stats.storeDirectory),
    sync_interval: syncMillis * nanosPerMilli,
    sync_always: omitEmpty(isAlways),
    domain: omitEmpty(stats.domain),
    compress_ok: omitEmpty(!stats.isDynamic),
    unique_tag: omitEmpty(stats.uniqueTag),
    strict: omitEmpty(stats.isStrict),
  };
}

export function jetStreamStatsBody(stats: JetStreamStats): object {
  const { level, total, errors, inflight } = stats.api;
  return {
    memory: stats.memory,
    storage: stats.storage,
    reserved_memory: stats.reservedMemory,
    reserved_storage: stats.reservedStorage,
    accounts: stats.accounts,
    ha_assets: stats.replicated,
    api: { level, total, errors, inflight: omitEmpty(inflight) },
  };
}

export function jetStreamLimitsBody({ limits }: JetStreamStats): object {
  const { batch } = limits;
  return {
    max_request_batch: omitEmpty(limits.maxRequestBatch),
    max_ack_pending: omitEmpty(limits.maxAckPending),
    max_ha_assets: omitEmpty(limits.maxHaAssets),
    default_max_consumers: limits.defaultMaxConsumers || unlimited,
    max_duplicate_window: omitEmpty(limits.duplicateWindowMillis * nanosPerMilli),
    max_batch_inflight_per_stream: omitEmpty(batch.maxInflightPerStream),
    max_batch_inflight_total: omitEmpty(batch.maxInflightTotal),
    max_batch_size: omitEmpty(batch.maxMessages),
    max_batch_timeout: omitEmpty(batch.timeoutMillis * nanosPerMilli),
  };
}

/** Of the general page and the statistics: {} while it is off. */
export function jetStreamBody(stats: JetStreamStats | null): object {
  return stats === null
    ? {}
    : {
        config: jetStreamConfigBody(stats),
        stats: jetStreamStatsBody(stats),
        meta: stats.metaGroup ?? undefined,
        limits: jetStreamLimitsBody(stats),
      };
}
