// Decodes the jetstream block: the keys of its table, and those of nats-server that set no option.

import { type JetStreamOptions, jetStreamKeys, nonNegative } from "../options/jetstream-options.ts";
import type { ConfigNode } from "../syntax/tree.ts";
import { type BlockKey, type BlockKeys, decodersOf, readBlock } from "./block-keys.ts";
import { type Diagnostics, WrongType } from "./diagnostics.ts";
import type { Draft } from "./draft.ts";
import { booleanOf, integerOf, sizeOf } from "./expect.ts";
import { wrongValue } from "./wrong-value.ts";

/** Reads a meta compaction key, which is validated as in nats-server and otherwise ignored. */
function metaCompaction(validate: (node: ConfigNode) => unknown): BlockKey<JetStreamOptions> {
  return (_, node, diagnostics) => {
    validate(node);
    diagnostics.noEffect(node, "the meta log is compacted automatically");
  };
}

const readers: BlockKeys<JetStreamOptions> = {
  ...decodersOf(jetStreamKeys),
  tpm: (_, node, diagnostics) => diagnostics.notSupported(node, node.key),
  max_outstanding_catchup: (_, node, diagnostics) => {
    sizeOf(node);
    diagnostics.noEffect(node, "catch-up traffic has its own flow control");
  },
  meta_compact: metaCompaction((node) => nonNegative(node, integerOf(node))),
  meta_compact_size: metaCompaction((node) => nonNegative(node, sizeOf(node))),
  meta_compact_sync: metaCompaction(booleanOf),
};

export function readJetStream(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  draft.jetStream =
    node.content.kind === "map"
      ? readBlock(node, readers, { ...draft.jetStream, isEnabled: true }, diagnostics)
      : { ...draft.jetStream, isEnabled: isJetStreamOn(node) };
}

/** Decodes store_dir at the top level. */
export function readStoreDir(draft: Draft, node: ConfigNode, diagnostics: Diagnostics): void {
  const storeDir = jetStreamKeys.storeDir.read(node, diagnostics, draft.jetStream.storeDir);
  draft.jetStream = { ...draft.jetStream, storeDir };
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
