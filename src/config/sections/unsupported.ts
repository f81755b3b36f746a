// Rejects the keys of unimplemented features, so that operators do not assume they are in effect. A value that disables the
// feature is accepted.

import type { ConfigEntries, ConfigNode } from "../syntax/tree.ts";
import type { Diagnostics } from "./diagnostics.ts";
import type { UnimplementedKey } from "./unimplemented-keys.ts";

const offWord = /^(?:|disabled?)$/i;
const switchName = /^enabled?$/i;

export function refuseUnlessOff(
  node: ConfigNode,
  key: string,
  unbuilt: UnimplementedKey,
  diagnostics: Diagnostics,
): void {
  if (node.content.kind === "map" && unbuilt.blockKeys !== null) {
    refuseUnknown(node.content.entries, unbuilt.blockKeys, diagnostics);
  }
  if (!isOff(node, unbuilt)) {
    diagnostics.notSupported(node, key);
  }
}

function refuseUnknown(
  entries: ConfigEntries,
  known: ReadonlySet<string>,
  diagnostics: Diagnostics,
): void {
  for (const value of entries) {
    const { key } = value;
    if (!known.has(key.toLowerCase())) {
      diagnostics.unknownField(value, key, [...known]);
    }
  }
}

export function isOff(node: ConfigNode, unbuilt: UnimplementedKey): boolean {
  const content = node.content;
  switch (content.kind) {
    case "null":
      return true;
    case "boolean":
      return !content.value;
    case "integer":
      return content.value === 0n;
    case "string":
      return offWord.test(content.text);
    case "array":
      return content.items.length === 0;
    case "map":
      return content.entries.length === 0 ? unbuilt.isOffWhenEmpty : isSwitchedOff(content.entries);
    default:
      return false;
  }
}

/** Returns true if the block has `enabled: false`, regardless of its other keys. */
function isSwitchedOff(entries: ConfigEntries): boolean {
  return entries.some(
    ({ key, content }) => switchName.test(key) && content.kind === "boolean" && !content.value,
  );
}
