// Top-level keys by which a server is known: its name, tags, metadata and feature flags.

import { booleanOf, entriesOf, stringOf, stringsOf, textsOf } from "../expect.ts";
import type { Findings } from "../findings.ts";
import type { ConfigNode } from "../tree.ts";
import type { Draft, KeyTable } from "./draft.ts";

function readServerName(node: ConfigNode, draft: Draft, findings: Findings): void {
  const name = stringOf(node);
  if (name.includes(" ")) {
    findings.error(node, "server name cannot contain spaces");
    return;
  }
  draft.serverName = name === "" ? null : name;
}

/** Tags are lower case and stand once each. */
function readTags(node: ConfigNode, draft: Draft): void {
  const tags = stringsOf(node).map((tag) => tag.trim().toLowerCase());
  draft.serverTags = [...new Set([...draft.serverTags, ...tags.filter((tag) => tag !== "")])];
}

function readMetadata(node: ConfigNode, draft: Draft, findings: Findings): void {
  draft.serverMetadata = { ...draft.serverMetadata, ...textsOf(node, findings) };
}

function readFeatureFlags(node: ConfigNode, draft: Draft, findings: Findings): void {
  const flags = entriesOf(node, "a block of boolean flags").map((value) => [
    value.key,
    findings.guard(() => booleanOf(value)),
  ]);
  draft.featureFlags = { ...draft.featureFlags, ...Object.fromEntries(flags) };
}

export const identityKeys: KeyTable = {
  server_name: readServerName,
  server_tags: readTags,
  server_metadata: readMetadata,
  feature_flags: readFeatureFlags,
};
