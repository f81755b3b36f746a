// Finds a value in the tree of a configuration by the way to it, for who wants to say where it stands.

import type { ConfigEntries, ConfigNode } from "../syntax/tree.ts";

/** Each step is a key, or several of which the last that is there counts. Null when the way ends before. */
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

/** A name with blanks in it is a key as well. */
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
