// Declares the keys of the jetstream block: storage location, limits, encryption and sync settings.

import type { GuaranteeRule } from "../../formats/stream-guarantee.ts";
import { decodersOf, readEntries } from "../sections/block-keys.ts";
import { type Diagnostics, WrongType } from "../sections/diagnostics.ts";
import {
  booleanOf,
  choiceOf,
  durationForm,
  durationOf,
  entriesOf,
  exactDurationOf,
  integerBetween,
  integerOf,
  sizeOf,
  stringOf,
  stringOrNull,
} from "../sections/expect.ts";
import { decodeRequiredGuarantees } from "../sections/required-guarantees.ts";
import { decodeTieredStorage } from "../sections/tiered-storage.ts";
import { wrongValue } from "../sections/wrong-value.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import {
  defaultsOf,
  formatPlain,
  type InnerKey,
  type InnerKeyTable,
  type Key,
  type KeyTable,
  type ValuesOf,
} from "./key-table.ts";
import type { TieredStorageOptions } from "./tiered-storage-options.ts";

const minConcurrentIo = 4;
const maxConcurrentIo = 8192;

/**
 * Unless stated otherwise, 0 or null means "not set". The keys that need a restart are in the order
 * in which nats-server reports them.
 */
class JetStreamKeys {
  readonly isEnabled: Key<boolean> = {
    names: "enable enabled",
    read: booleanOf,
    default: false,
    reload: "custom",
  };
  /**
   * The storage directory. It can also be set at the top level or by a flag, whether or not
   * JetStream is enabled.
   */
  readonly storeDir: Key<string | null> = {
    names: "store store_dir storedir",
    read: storeDirOf,
    default: null,
    reload: "custom",
  };
  /**
   * The byte limit for the memory streams of all accounts. Null means three quarters of the
   * machine's memory.
   */
  readonly maxMemory: Key<number | null> = {
    names: "max_memory_store max_mem_store max_mem",
    read: storeSizeOf,
    default: null,
    reload: "custom",
  };
  /**
   * The byte limit for the file streams of all accounts. Null means three quarters of the free disk
   * space.
   */
  readonly maxStore: Key<number | null> = {
    names: "max_file_store max_file",
    read: storeSizeOf,
    default: null,
    reload: "custom",
  };
  readonly limits: Key<ValuesOf<LimitKeys>> = {
    names: "limits",
    read: limitsReader(limitKeys),
    default: defaultsOf(limitKeys),
    reload: "custom",
  };
  readonly tieredStorage: Key<TieredStorageOptions | null> = {
    names: "tiered_storage",
    read: decodeTieredStorage,
    default: null,
    reload: "custom",
  };
  /**
   * Whether the server transfers and accepts stream leaderships to even out the load in its
   * cluster.
   */
  readonly balancesLeaders: Key<boolean> = {
    names: "balance_leaders",
    read: booleanOf,
    default: true,
    reload: "apply",
    format: formatPlain,
  };
  /**
   * Whether info replies repeat the status of Midge's extensions in the configuration's metadata.
   */
  readonly hasStatusInMetadata: Key<boolean> = {
    names: "status_in_metadata",
    read: booleanOf,
    default: true,
    reload: "apply",
    format: formatPlain,
  };
  readonly requiredGuarantees: Key<readonly GuaranteeRule[]> = {
    names: "required_guarantees",
    read: decodeRequiredGuarantees,
    default: [],
    reload: "apply",
  };
  /** Reject API requests with unknown fields. */
  readonly isStrict: Key<boolean> = {
    names: "strict",
    read: booleanOf,
    default: true,
    reload: "restart",
    restartName: "NoJetStreamStrict",
  };
  /**
   * If 0, data is synced before it is acknowledged. Otherwise files are synced at this interval,
   * after the acknowledgement.
   */
  readonly syncIntervalMillis: Key<number> = {
    names: "sync sync_interval",
    read: syncIntervalOf,
    default: 0,
    reload: "restart",
    restartName: "SyncInterval",
  };
  /**
   * The default of replicated streams for acknowledging a message once a quorum has received it.
   */
  readonly cachesWrites: Key<boolean> = {
    names: "write_caching",
    read: booleanOf,
    default: false,
    reload: "restart-while-enabled",
    restartName: "JetStreamWriteCaching",
    format: formatPlain,
  };
  readonly domain: Key<string | null> = {
    names: "domain",
    read: stringOrNull,
    default: null,
    reload: "restart",
    restartName: "JetStreamDomain",
    format: formatPlain,
  };
  /**
   * Whether this cluster extends the JetStream domain of the hub that it is a leaf node of. "" lets
   * the servers decide.
   */
  readonly extensionHint: Key<"" | "will_extend" | "no_extend"> = {
    names: "extension_hint",
    read: (node) => choiceOf(node, ["", "will_extend", "no_extend"]),
    default: "",
    reload: "restart",
    restartName: "JetStreamExtHint",
    format: formatPlain,
  };
  /** The key for encryption at rest. */
  readonly key: Key<string | null> = {
    names: "key ek encryption_key",
    read: stringOrNull,
    default: null,
    reload: "restart",
    restartName: "JetStreamKey",
  };
  /** The previous encryption key, for key rotation. */
  readonly previousKey: Key<string | null> = {
    names: "prev_key prev_ek prev_encryption_key",
    read: stringOrNull,
    default: null,
    reload: "restart",
    restartName: "JetStreamOldKey",
  };
  readonly cipher: Key<"chachapoly" | "aes"> = {
    names: "cipher",
    read: (node) =>
      choiceOf(node, ["chacha", "chachapoly", "aes"]) === "aes" ? "aes" : "chachapoly",
    default: "aes",
    reload: "restart",
    restartName: "JetStreamCipher",
    format: formatPlain,
  };
  readonly uniqueTag: Key<string> = {
    names: "unique_tag",
    read: (node) => stringOf(node).trim().toLowerCase(),
    default: "",
    reload: "restart",
    restartName: "JetStreamUniqueTag",
    format: formatPlain,
  };
  /** The limit on queued API requests. */
  readonly requestQueueLimit: Key<number> = {
    names: "request_queue_limit",
    read: (node) => integerOf(node),
    default: 0,
    reload: "restart",
    restartName: "JetStreamRequestQueueLimit",
    format: formatPlain,
  };
  readonly infoQueueLimit: Key<number> = {
    names: "info_queue_limit",
    read: (node) => integerOf(node),
    default: 0,
    reload: "restart",
    restartName: "JetStreamInfoQueueLimit",
    format: formatPlain,
  };
  readonly maxConcurrentIo: Key<number> = {
    names: "max_concurrent_io",
    read: (node) => integerBetween(node, minConcurrentIo, maxConcurrentIo),
    default: 0,
    reload: "restart-while-enabled",
    restartName: "JetStreamConcurrentIOs",
    format: formatPlain,
  };
  /** Bytes per second that the scrubber reads. 0 turns off scrubbing and replica comparison. */
  readonly scrubRate: Key<number> = {
    names: "scrub_rate",
    read: (node) => nonNegative(node, sizeOf(node)),
    default: 4 * 1024 * 1024,
    reload: "restart-while-enabled",
    restartName: "JetStreamScrubRate",
    format: formatPlain,
  };
  /**
   * Limits on the publishes that a stream has received but not yet stored. Further publishes are
   * rejected.
   */
  readonly maxBufferedMessages: Key<number> = {
    names: "max_buffered_msgs",
    read: (node) => integerOf(node),
    default: 0,
    reload: "restart",
    restartName: "StreamMaxBufferedMsgs",
    format: formatPlain,
  };
  readonly maxBufferedBytes: Key<number> = {
    names: "max_buffered_size",
    read: sizeOf,
    default: 0,
    reload: "restart",
    restartName: "StreamMaxBufferedSize",
    format: formatPlain,
  };
}

class LimitKeys {
  readonly maxAckPending: InnerKey<number> = {
    names: "max_ack_pending",
    read: (node) => integerOf(node),
    default: 0,
  };
  readonly maxHaAssets: InnerKey<number> = {
    names: "max_ha_assets",
    read: (node) => integerOf(node),
    default: 0,
  };
  readonly maxRequestBatch: InnerKey<number> = {
    names: "max_request_batch",
    read: (node) => integerOf(node),
    default: 0,
  };
  /**
   * The consumer limit of a stream if neither the stream nor its account sets one. 0 or less
   * means no limit.
   */
  readonly defaultMaxConsumers: InnerKey<number> = {
    names: "default_max_consumers",
    read: (node) => integerOf(node),
    default: 0,
  };
  readonly duplicateWindowMillis: InnerKey<number> = {
    names: "duplicate_window",
    read: exactDurationOf,
    default: 0,
  };
  readonly batch: InnerKey<ValuesOf<BatchKeys>> = {
    names: "batch",
    read: limitsReader(batchKeys),
    default: defaultsOf(batchKeys),
  };
}

/** Limits for batch publishing. 0 selects the default. */
class BatchKeys {
  readonly maxInflightPerStream: InnerKey<number> = {
    names: "max_inflight_per_stream",
    read: (node) => integerOf(node),
    default: 0,
  };
  readonly maxInflightTotal: InnerKey<number> = {
    names: "max_inflight_total",
    read: (node) => integerOf(node),
    default: 0,
  };
  readonly maxMessages: InnerKey<number> = {
    names: "max_msgs",
    read: (node) => integerOf(node),
    default: 0,
  };
  readonly timeoutMillis: InnerKey<number> = {
    names: "timeout",
    read: exactDurationOf,
    default: 0,
  };
}

export interface JetStreamOptions extends ValuesOf<JetStreamKeys> {
  /** Store nothing on disk, even for file streams. Only the embedding API can set this. */
  readonly isInMemory: boolean;
}

const batchKeys: InnerKeyTable<ValuesOf<BatchKeys>> = new BatchKeys();
const limitKeys: InnerKeyTable<ValuesOf<LimitKeys>> = new LimitKeys();
export const jetStreamKeys: KeyTable<ValuesOf<JetStreamKeys>> = new JetStreamKeys();

export const defaultJetStreamOptions: JetStreamOptions = {
  ...defaultsOf(jetStreamKeys),
  isInMemory: false,
};

function limitsReader<Values>(table: InnerKeyTable<Values>): InnerKey<Values>["read"] {
  const decoders = decodersOf(table);
  return (node, diagnostics) =>
    readEntries(entriesOf(node, "a block of limits"), decoders, defaultsOf(table), diagnostics);
}

function storeDirOf(node: ConfigNode, _: Diagnostics, former: string | null): string | null {
  if (former !== null) {
    throw new WrongType(node, "Duplicate 'store_dir' configuration");
  }
  return stringOrNull(node);
}

/** A negative size selects the default, which is represented by null. */
function storeSizeOf(node: ConfigNode): number | null {
  const size = sizeOf(node);
  return size < 0 ? null : size;
}

function syncIntervalOf(node: ConfigNode, diagnostics: Diagnostics): number {
  const isAlways = node.content.kind === "string" && node.content.text.toLowerCase() === "always";
  return isAlways ? 0 : durationOf(node, node.key, diagnostics, `always, or ${durationForm}`);
}

/** Returns `value`, which was read from `node`. Throws WrongType if it is negative. */
export function nonNegative(node: ConfigNode, value: number): number {
  if (value < 0) {
    throw new WrongType(node, wrongValue(node, "a non-negative number"));
  }
  return value;
}
