// Decodes the jetstream block: storage location, limits, encryption and sync settings.

import {
  type BatchLimitOptions,
  defaultJetStreamOptions,
  type JetStreamOptions,
} from "../options/options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import {
  aliases,
  type BlockKey,
  type BlockKeys,
  field,
  readBlock,
  readEntries,
  section,
} from "./block-keys.ts";
import { type Diagnostics, WrongType } from "./diagnostics.ts";
import type { Draft } from "./draft.ts";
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
} from "./expect.ts";
import { decodeRequiredGuarantees } from "./required-guarantees.ts";
import { decodeTieredStorage } from "./tiered-storage.ts";
import { wrongValue } from "./wrong-value.ts";

type Reader = BlockKey<JetStreamOptions>;
type Limits = JetStreamOptions["limits"];

const minConcurrentIo = 4;
const maxConcurrentIo = 8192;

const storeDir: Reader = (options, node) => {
  refuseSecondStoreDir(options.storeDir, node);
  options.storeDir = stringOrNull(node);
};
const syncInterval: Reader = (options, node, diagnostics) => {
  const isAlways = node.content.kind === "string" && node.content.text.toLowerCase() === "always";
  options.syncIntervalMillis = isAlways
    ? 0
    : durationOf(node, node.key, diagnostics, `always, or ${durationForm}`);
};

/** Reads a meta compaction key, which is validated as in nats-server and otherwise ignored. */
function metaCompaction(validate: (node: ConfigNode) => unknown): Reader {
  return (_, node, diagnostics) => {
    validate(node);
    diagnostics.noEffect(node, "the meta log is compacted automatically");
  };
}

const readers: BlockKeys<JetStreamOptions> = {
  strict: field("isStrict", booleanOf),
  ...aliases("store store_dir storedir", storeDir),
  ...aliases("sync sync_interval", syncInterval),
  ...aliases(
    "max_memory_store max_mem_store max_mem",
    field("maxMemory", (node) => nonNegative(sizeOf(node))),
  ),
  ...aliases(
    "max_file_store max_file",
    field("maxStore", (node) => nonNegative(sizeOf(node))),
  ),
  domain: field("domain", stringOrNull),
  ...aliases("enable enabled", field("isEnabled", booleanOf)),
  ...aliases("key ek encryption_key", field("key", stringOrNull)),
  ...aliases("prev_key prev_ek prev_encryption_key", field("previousKey", stringOrNull)),
  cipher: (options, node) => {
    const word = choiceOf(node, ["chacha", "chachapoly", "aes"]);
    options.cipher = word === "aes" ? word : "chachapoly";
  },
  extension_hint: field("extensionHint", (node) =>
    choiceOf(node, ["", "will_extend", "no_extend"]),
  ),
  limits: section("limits", limitsOf),
  tiered_storage: section("tieredStorage", decodeTieredStorage),
  tpm: (_, node, diagnostics) => diagnostics.notSupported(node, node.key),
  unique_tag: field("uniqueTag", (node) => stringOf(node).trim().toLowerCase()),
  write_caching: field("cachesWrites", booleanOf),
  status_in_metadata: field("hasStatusInMetadata", booleanOf),
  required_guarantees: section("requiredGuarantees", decodeRequiredGuarantees),
  balance_leaders: field("balancesLeaders", booleanOf),
  max_outstanding_catchup: (_, node, diagnostics) => {
    sizeOf(node);
    diagnostics.noEffect(node, "catch-up traffic has its own flow control");
  },
  meta_compact: metaCompaction((node) => refuseNegative(node, integerOf(node))),
  meta_compact_size: metaCompaction((node) => refuseNegative(node, sizeOf(node))),
  meta_compact_sync: metaCompaction(booleanOf),
  max_buffered_size: field("maxBufferedBytes", sizeOf),
  max_buffered_msgs: field("maxBufferedMessages", integerOf),
  request_queue_limit: field("requestQueueLimit", integerOf),
  info_queue_limit: field("infoQueueLimit", integerOf),
  scrub_rate: (options, node) => {
    options.scrubRate = sizeOf(node);
    refuseNegative(node, options.scrubRate);
  },
  max_concurrent_io: field("maxConcurrentIo", (node) =>
    integerBetween(node, minConcurrentIo, maxConcurrentIo),
  ),
};

export function readJetStream(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  draft.jetStream =
    node.content.kind === "map"
      ? readBlock(node, readers, { ...draft.jetStream, isEnabled: true }, diagnostics)
      : { ...draft.jetStream, isEnabled: isJetStreamOn(node) };
}

/** Decodes store_dir at the top level. */
export function readStoreDir(draft: Draft, node: ConfigNode): void {
  refuseSecondStoreDir(draft.jetStream.storeDir, node);
  draft.jetStream = { ...draft.jetStream, storeDir: stringOrNull(node) };
}

/** Reads the boolean or word that enables or disables JetStream for the server or an account. */
export function isJetStreamOn(node: ConfigNode): boolean {
  const { content } = node;
  if (content.kind === "boolean") {
    return content.value;
  }
  const word = content.kind === "string" ? content.text : "";
  if (!/^(?:en|dis)abled?$/i.test(word)) {
    throw new WrongType(node, wrongValue(node, "enabled, disabled or a block"));
  }
  return /^en/i.test(word);
}

function refuseSecondStoreDir(former: string | null, node: ConfigNode): void {
  if (former !== null) {
    throw new WrongType(node, "Duplicate 'store_dir' configuration");
  }
}

/** A negative size selects the default, which is represented by null. */
function nonNegative(size: number): number | null {
  return size < 0 ? null : size;
}

function refuseNegative(node: ConfigNode, value: number): void {
  if (value < 0) {
    throw new WrongType(node, wrongValue(node, "a non-negative number"));
  }
}

const limitKeys: BlockKeys<Limits> = {
  max_ack_pending: field("maxAckPending", integerOf),
  max_ha_assets: field("maxHaAssets", integerOf),
  max_request_batch: field("maxRequestBatch", integerOf),
  default_max_consumers: field("defaultMaxConsumers", integerOf),
  duplicate_window: field("duplicateWindowMillis", exactDurationOf),
  batch: (limits, node, diagnostics) => {
    const batch = { ...defaultJetStreamOptions.limits.batch };
    limits.batch = readEntries(entriesOf(node, "a block of limits"), batchKeys, batch, diagnostics);
  },
};

const batchKeys: BlockKeys<BatchLimitOptions> = {
  max_inflight_per_stream: field("maxInflightPerStream", integerOf),
  max_inflight_total: field("maxInflightTotal", integerOf),
  max_msgs: field("maxMessages", integerOf),
  timeout: field("timeoutMillis", exactDurationOf),
};

function limitsOf(node: ConfigNode, diagnostics: Diagnostics): Limits {
  const limits = { ...defaultJetStreamOptions.limits };
  return readEntries(entriesOf(node, "a block of limits"), limitKeys, limits, diagnostics);
}
