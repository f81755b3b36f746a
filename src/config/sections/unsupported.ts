// Recognizes values that disable a feature. The key of an unimplemented feature is accepted only
// with such a value.

import type { ConfigEntries, ConfigNode } from "../syntax/tree.ts";

export const noProfiler = "the Go profiler exists only in nats-server";

const offWord = /^(?:|disabled?)$/i;
const switchName = /^enabled?$/i;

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
