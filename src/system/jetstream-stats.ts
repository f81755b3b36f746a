// Converts JetStream's configuration, usage and limits into the JSON fields of the server
// statistics and monitoring endpoints.

import { nanosOfMillis } from "../base/time-units.ts";
import type { JetStreamOptions } from "../config/options/jetstream-options.ts";
import { omitEmpty } from "../formats/go-json.ts";

/** nats-server's default sync interval, reported when every write is synced. */
const defaultSyncMillis = 120_000;

export interface JetStreamStats {
  readonly maxMemory: number;
  readonly maxStore: number;
  readonly storeDirectory: string;
  /** 0 means that every write is synced. */
  readonly syncIntervalMillis: number;
  /** "" is none. */
  readonly domain: string;
  readonly uniqueTag: string;
  readonly isStrict: boolean;
  /** Whether the memory or storage limit was left for the server to choose. */
  readonly isDynamic: boolean;
  readonly memory: number;
  readonly storage: number;
  readonly reservedMemory: number;
  readonly reservedStorage: number;
  readonly accounts: number;
  /** Number of Raft groups on this server, including the meta group. */
  readonly replicated: number;
  /** The meta group's status as JSON; null on a standalone server. */
  readonly metaGroup: object | null;
  /** File syncs that had to wait for other syncs. */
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
  /** 0 means not configured. */
  readonly limits: JetStreamOptions["limits"];
}

/** "No limit", as written in a configuration file. */
const unlimited = -1;

export function jetStreamConfigBody(stats: JetStreamStats): object {
  const isAlways = stats.syncIntervalMillis === 0;
  const syncMillis = isAlways ? defaultSyncMillis : stats.syncIntervalMillis;
  return {
    max_memory: stats.maxMemory,
    max_storage: stats.maxStore,
    store_dir: omitEmpty(stats.storeDirectory),
    sync_interval: nanosOfMillis(syncMillis),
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
    max_duplicate_window: omitEmpty(nanosOfMillis(limits.duplicateWindowMillis)),
    max_batch_inflight_per_stream: omitEmpty(batch.maxInflightPerStream),
    max_batch_inflight_total: omitEmpty(batch.maxInflightTotal),
    max_batch_size: omitEmpty(batch.maxMessages),
    max_batch_timeout: omitEmpty(nanosOfMillis(batch.timeoutMillis)),
  };
}

/** The `jetstream` field of /varz and STATSZ; {} while JetStream is disabled. */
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
