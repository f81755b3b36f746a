// The tree a configuration text becomes: every value knows the file, line and column it is reported by. What a key
// means is not known here.

import type { SourceLines, Token } from "./token.ts";

/** The values of a block with their keys, in the order they were written; no key stands twice. */
export type ConfigEntries = readonly ConfigNode[];

/** As it stands in the file, for keys that take text; null where a comment may have cut it short. */
type Written = string | null;

export type ConfigContent =
  | { readonly kind: "string"; readonly text: string }
  | { readonly kind: "integer"; readonly value: bigint; readonly written: Written }
  | { readonly kind: "float"; readonly value: number; readonly written: Written }
  | { readonly kind: "boolean"; readonly value: boolean; readonly written: Written }
  /** RFC 3339, in seconds and UTC. */
  | { readonly kind: "date"; readonly text: string; readonly written: Written }
  /** JSON's null; the reference has it for text, and so has the digest. */
  | { readonly kind: "null" }
  | { readonly kind: "array"; readonly items: readonly ConfigNode[] }
  | { readonly kind: "map"; readonly entries: ConfigEntries };

/** A text that values came from. */
export interface Source {
  readonly path: string;
  readonly lines: SourceLines;
}

/** One value. In a map its place is that of its key. There are many: they are plain records, made in one step. */
export interface ConfigNode {
  readonly content: ConfigContent;
  readonly source: Source;
  readonly token: Token;
  /** The key it stands under, as written; that of its list for an item of one. */
  readonly key: string;
  readonly isItem: boolean;
  /** How many values it holds, itself included; what a variable gave counts each time it is used. */
  readonly size: number;
  /** Some $NAME took its value from here, so an unknown key is no mistake. */
  isUsedVariable: boolean;
  /** Its key takes text, so what looked like a number, a date or a boolean is none. */
  isText: boolean;
}

export function nodeOf(
  content: ConfigContent,
  source: Source,
  token: Token,
  key: string,
  isItem: boolean,
): ConfigNode {
  const size = sizeOf(content);
  return { content, source, token, key, isItem, size, isUsedVariable: false, isText: false };
}

/** What was written, for a key that takes text; null for lists, blocks and what a comment may have cut short. */
export function takeText(node: ConfigNode): string | null {
  const { content } = node;
  switch (content.kind) {
    case "string":
      return content.text;
    case "null":
    case "array":
    case "map":
      return null;
    default:
      node.isText = true;
      return content.written;
  }
}

function sizeOf(content: ConfigContent): number {
  let size = 1;
  if (content.kind === "array" || content.kind === "map") {
    for (const node of content.kind === "array" ? content.items : content.entries) {
      size += node.size;
    }
  }
  return size;
}

export function valueUnder(key: string, entries: ConfigEntries): ConfigNode | undefined {
  return entries.find((node) => node.key === key);
}

/** file:line:column. Columns count bytes; on the first line from 0, on all others from 1, as the reference has them. */
export function placeOf({ source, token }: Pick<ConfigNode, "source" | "token">): string {
  const { line, column } = source.lines.positionOf(token);
  return `${source.path}:${line}:${column}`;
}
