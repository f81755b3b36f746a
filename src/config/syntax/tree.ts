// Defines the parsed configuration tree. Every value records its file, line and column for error
// messages.

import type { SourceLines, Token } from "./token.ts";

/** The entries of a block in source order. Keys are unique. */
export type ConfigEntries = readonly ConfigNode[];

/**
 * A value's source text, for keys that expect a string. Null if an adjacent comment may have
 * truncated it.
 */
type Written = string | null;

export type ConfigContent =
  | { readonly kind: "string"; readonly text: string }
  | { readonly kind: "integer"; readonly value: bigint; readonly written: Written }
  | { readonly kind: "float"; readonly value: number; readonly written: Written }
  | { readonly kind: "boolean"; readonly value: boolean; readonly written: Written }
  /** RFC 3339, in seconds and UTC. */
  | { readonly kind: "date"; readonly text: string; readonly written: Written }
  /** JSON's null. nats-server treats it as a string, so the digest does too. */
  | { readonly kind: "null" }
  | { readonly kind: "array"; readonly items: readonly ConfigNode[] }
  | { readonly kind: "map"; readonly entries: ConfigEntries };

/** A file or other text that values were parsed from. */
export interface Source {
  readonly path: string;
  readonly lines: SourceLines;
}

/**
 * One value. In a map, its location is that of its key. Nodes are plain records built in one step,
 * because there are many.
 */
export interface ConfigNode {
  readonly content: ConfigContent;
  readonly source: Source;
  readonly token: Token;
  /** The value's key as written. For a list item, this is the key of the list. */
  readonly key: string;
  readonly isItem: boolean;
  /**
   * The number of values in this subtree, including this one. A variable's value is counted each
   * time it is used.
   */
  readonly size: number;
  /**
   * True if a $NAME reference used this value, in which case its key is not reported as unknown.
   */
  isUsedVariable: boolean;
  /**
   * True if the key expects a string, so that a value that looks like a number, date or boolean is
   * treated as text.
   */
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

/**
 * Returns the value as a string and marks it as text. Null for lists, blocks, null, and values that
 * a comment may truncate.
 */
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

/**
 * Returns file:line:column. As in nats-server, columns count bytes, from 0 on the first line and
 * from 1 on all others.
 */
export function locationOf({ source, token }: Pick<ConfigNode, "source" | "token">): string {
  const { line, column } = source.lines.positionOf(token);
  return `${source.path}:${line}:${column}`;
}
