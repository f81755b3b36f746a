// Applies one parsed configuration on top of another.

import { type ConfigEntries, type ConfigNode, nodeOf } from "./tree.ts";

/**
 * Blocks are merged key by key, so that a block which adds one setting keeps the passwords and
 * certificates of the earlier block. Other values replace earlier ones. The lexer limits the depth.
 */
export function overlaid(earlier: ConfigEntries, later: ConfigEntries, parent = ""): ConfigEntries {
  const merged: ConfigNode[] = [...earlier];
  for (const node of later) {
    const at = merged.findIndex((one) => one.key === node.key || isSameBlock(one, node, parent));
    const former = merged[at]?.content;
    if (former?.kind === "map" && node.content.kind === "map") {
      const entries = overlaid(former.entries, node.content.entries, node.key);
      merged[at] = nodeOf({ kind: "map", entries }, node.source, node.token, node.key, false);
    } else if (former === undefined || former.kind === "map") {
      // Both are decoded, so that `jetstream: enabled` keeps the settings of an earlier block.
      merged.push(node);
    } else {
      merged.splice(at, 1);
      merged.push(node);
    }
  }
  return merged;
}

/** The keys of blocks ignore case, unlike the names of accounts and variables. */
function isSameBlock(one: ConfigNode, other: ConfigNode, parent: string): boolean {
  return (
    parent.toLowerCase() !== "accounts" &&
    one.key.toLowerCase() === other.key.toLowerCase() &&
    [one, other].every(({ content, isUsedVariable }) => content.kind === "map" && !isUsedVariable)
  );
}
