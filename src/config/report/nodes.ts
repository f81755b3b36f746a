// Finds a node in the configuration tree by its key path, so that a diagnostic can report its location.

import type { ConfigEntries, ConfigNode } from "../syntax/tree.ts";

/** Each step is a key, or space-separated alternatives of which the last in the file wins. Returns null if a step is missing. */
export function nodeOf(
  from: ConfigEntries | ConfigNode | null,
  ...steps: readonly string[]
): ConfigNode | null {
  let entries = from !== null && "content" in from ? entriesIn(from) : (from ?? []);
  let node: ConfigNode | null = null;
  for (const step of steps) {
    node = find(entries, step);
    entries = node === null ? [] : entriesIn(node);
  }
  return node;
}

/** Tries an exact match first, because a key may itself contain spaces. */
function find(entries: ConfigEntries, step: string): ConfigNode | null {
  const names = step.split(" ");
  return (
    entries.find(({ key }) => key === step) ??
    entries.findLast(({ key }) => names.includes(key.toLowerCase())) ??
    null
  );
}

function entriesIn({ content }: ConfigNode): ConfigEntries {
  return content.kind === "map" ? content.entries : [];
}
