// Notes the values that are valid, but are not read as they look: typographic quotes from a web
// page, a Windows path whose backslashes were read as escapes, and a path that begins with ~. No
// note shows a value, because it may be a secret.

import type { Gradual } from "../base/gradual.ts";
import type { Diagnostics } from "./sections/diagnostics.ts";
import type { ConfigEntries, ConfigNode } from "./syntax/tree.ts";

const openingQuote = /^[‘-‟«»‹›]/;
const closingQuote = /["‘-‟«»‹›]$/;
const controlCharacter = /\p{Cc}/u;
const pathKey = /(?:file|dir|store|^creds|^credentials)$/i;
/** The path of a leaf node's credentials is the only one in which ~ is expanded. */
const expandedKey = /^cred/i;
/** The keys of this block are chosen by the operator. */
const freeBlock = /^server_metadata$/i;
const batchSize = 1000;

export const tildeRemark =
  "begins with ~, which is not expanded to the home directory: write the full path";

export function* notePastedValues(entries: ConfigEntries, diagnostics: Diagnostics): Gradual<void> {
  const pending = entries.toReversed().map((node) => ({ node, isFree: false }));
  // The values in a variable are visited once for each use.
  const noted = new Set<ConfigNode>();
  for (let visited = 1, next = pending.pop(); next !== undefined; visited++, next = pending.pop()) {
    const { node, isFree } = next;
    // A variable is examined where it is used.
    if (node.isUsedVariable) {
      continue;
    }
    const remark = remarkOn(node, !isFree && pathKey.test(node.key));
    if (remark !== null && !noted.has(node)) {
      noted.add(node);
      diagnostics.note(node, remark);
    }
    for (const child of childrenOf(node).toReversed()) {
      pending.push({ node: child, isFree: freeBlock.test(node.key) });
    }
    if (visited % batchSize === 0) {
      yield;
    }
  }
}

function childrenOf({ content }: ConfigNode): readonly ConfigNode[] {
  if (content.kind === "map") {
    return content.entries;
  }
  return content.kind === "array" ? content.items : [];
}

function remarkOn({ content, key, isItem }: ConfigNode, isPath: boolean): string | null {
  const text = content.kind === "string" ? content.text : "";
  if (isQuoted(text) || (!isItem && isQuoted(key))) {
    return `has typographic quotes, which are read as part of the text: replace them with " or '`;
  }
  if (isPath && controlCharacter.test(text)) {
    return "contains a control character, as from \\n or \\t: write a Windows path in single quotes, or with forward slashes";
  }
  return isPath && text.startsWith("~") && !expandedKey.test(key) ? tildeRemark : null;
}

function isQuoted(text: string): boolean {
  return text.length > 1 && openingQuote.test(text) && closingQuote.test(text);
}
