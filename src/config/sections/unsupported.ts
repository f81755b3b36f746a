// Rejects the keys of unimplemented features, so that operators do not assume they are in effect. A value that disables the
// feature is accepted.

import type { ConfigEntries, ConfigNode } from "../syntax/tree.ts";
import type { Diagnostics } from "./diagnostics.ts";

const offWord = /^(?:|disabled?)$/i;
const switchName = /^enabled?$/i;

/** The top-level keys of nats-server for features that Midge does not implement. */
export const unimplementedTopKeys: readonly string[] = ["max_connect_line", "allowed_algorithms"];

export function refuseUnlessOff(_: unknown, node: ConfigNode, diagnostics: Diagnostics): void {
  if (!isOff(node)) {
    diagnostics.notSupported(node, node.key);
  }
}

export function isOff(node: ConfigNode): boolean {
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
      return isSwitchedOff(content.entries);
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
