// Decodes an account's jetstream setting, which is enabled, disabled, or a block of limits.

import { type AccountJetStreamOptions, unlimitedJetStream } from "../options/options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import {
  aliases,
  type BlockKey,
  type BlockKeys,
  readEntries,
  type Writable,
} from "./block-keys.ts";
import type { Diagnostics } from "./diagnostics.ts";
import { booleanOf, choiceOf, integerOf } from "./expect.ts";
import { isJetStreamOn } from "./jetstream.ts";

type NumberField = Exclude<
  keyof AccountJetStreamOptions,
  "maxBytesRequired" | "clusterTraffic" | "tiers"
>;

function numberFor(field: NumberField): BlockKey<AccountJetStreamOptions> {
  return (limits, node) => {
    limits[field] = integerOf(node, "a number or a size like 10GB");
  };
}

const keys: BlockKeys<AccountJetStreamOptions> = {
  ...aliases("max_memory max_mem mem memory", numberFor("maxMemory")),
  ...aliases("max_store max_file max_disk store disk", numberFor("maxStore")),
  ...aliases("max_streams streams", numberFor("maxStreams")),
  ...aliases("max_consumers consumers", numberFor("maxConsumers")),
  ...aliases("mem_max_stream_bytes memory_max_stream_bytes", numberFor("memoryMaxStreamBytes")),
  ...aliases("disk_max_stream_bytes store_max_stream_bytes", numberFor("storeMaxStreamBytes")),
  max_ack_pending: numberFor("maxAckPending"),
  ...aliases<BlockKey<AccountJetStreamOptions>>(
    "max_bytes_required max_stream_bytes max_bytes",
    (limits, node) => {
      limits.maxBytesRequired = booleanOf(node);
    },
  ),
  cluster_traffic: (limits, node, diagnostics) => {
    limits.clusterTraffic = choiceOf(node, ["system", "owner", ""]) || "system";
    if (limits.clusterTraffic === "owner") {
      diagnostics.noEffect(node, "replication traffic always uses the system account");
    }
  },
};

/** Returns null if JetStream is disabled for the account. */
export function decodeAccountJetStream(
  node: ConfigNode,
  diagnostics: Diagnostics,
): AccountJetStreamOptions | null {
  if (node.content.kind !== "map") {
    return isJetStreamOn(node) ? unlimitedJetStream : null;
  }
  const limits: Writable<AccountJetStreamOptions> = { ...unlimitedJetStream };
  readEntries(node.content.entries, keys, limits, diagnostics);
  return limits;
}
