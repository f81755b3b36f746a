// Decodes the top-level keys that describe a server: its name, tags, metadata and feature flags.

import type { ConfigNode } from "../syntax/tree.ts";
import type { Diagnostics } from "./diagnostics.ts";
import type { Draft, KeyTable } from "./draft.ts";
import { booleanOf, entriesOf, stringOf, stringsOf, textsOf } from "./expect.ts";

function readServerName(node: ConfigNode, draft: Draft, diagnostics: Diagnostics): void {
  const name = stringOf(node);
  if (name.includes(" ")) {
    diagnostics.error(node, "server name cannot contain spaces");
    return;
  }
  draft.serverName = name === "" ? null : name;
}

/** Tags are converted to lower case and deduplicated. */
function readTags(node: ConfigNode, draft: Draft): void {
  const tags = stringsOf(node).map((tag) => tag.trim().toLowerCase());
  draft.serverTags = [...new Set([...draft.serverTags, ...tags.filter((tag) => tag !== "")])];
}

function readMetadata(node: ConfigNode, draft: Draft, diagnostics: Diagnostics): void {
  draft.serverMetadata = { ...draft.serverMetadata, ...textsOf(node, diagnostics) };
}

function readFeatureFlags(node: ConfigNode, draft: Draft, diagnostics: Diagnostics): void {
  const flags = entriesOf(node, "a block of boolean flags").map((value) => [
    value.key,
    diagnostics.guard(() => booleanOf(value)),
  ]);
  draft.featureFlags = { ...draft.featureFlags, ...Object.fromEntries(flags) };
}

export const identityKeys: KeyTable = {
  server_name: readServerName,
  server_tags: readTags,
  server_metadata: readMetadata,
  feature_flags: readFeatureFlags,
};
