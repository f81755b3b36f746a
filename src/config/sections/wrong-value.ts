// Builds the error message for an invalid value, which names the key, the expected value and the
// actual one.

import { goQuote } from "../../formats/go-quote.ts";
import { parseInteger } from "../../formats/sized-integer.ts";
import { withoutLogin } from "../options/link-url.ts";
import type { ConfigContent, ConfigNode } from "../syntax/tree.ts";

const kinds: Readonly<Record<ConfigContent["kind"], string>> = {
  string: "a string",
  integer: "a number",
  float: "a number",
  boolean: "a boolean",
  date: "a date",
  null: "null",
  array: "a list",
  map: "a block",
};
const maxPrintedLength = 60;
const booleanWord = /^(?:true|false|on|off|yes|no)$/i;

/**
 * `takes` completes the sentence `"port" takes ...`. The value is shown, so do not use this for
 * keys that may contain a secret.
 */
export function wrongValue(node: ConfigNode, takes: string): string {
  return sentence(node, takes, valueIn(node.content));
}

/**
 * Like `wrongValue`, but shows only the type. Use it where a list, block or nkey is expected, as
 * the value may be a secret.
 */
export function wrongKind(node: ConfigNode, takes: string): string {
  return sentence(node, takes, kinds[node.content.kind]);
}

/** Joins words as "a, b or c". */
export function alternatives(words: readonly string[]): string {
  return words.length < 2
    ? words.join("")
    : `${words.slice(0, -1).join(", ")} or ${words.at(-1) ?? ""}`;
}

function sentence(node: ConfigNode, takes: string, got: string): string {
  const subject = node.isItem ? `an entry of ${goQuote(node.key)}` : goQuote(node.key);
  return `${subject} takes ${takes}, got ${got}`;
}

function valueIn(content: ConfigContent): string {
  switch (content.kind) {
    case "null":
    case "array":
    case "map":
      return kinds[content.kind];
    case "string":
      return textOf(withoutLogin(content.text));
    default:
      return content.written ?? kinds[content.kind];
  }
}

/**
 * A string that looks like a number or a boolean must have been quoted, so the message suggests
 * removing the quotes.
 */
function textOf(text: string): string {
  if (text.length > maxPrintedLength) {
    return `${goQuote(text.slice(0, maxPrintedLength).toWellFormed())}...`;
  }
  const isQuoted = booleanWord.test(text) || parseInteger(text).ok || /^-?[0-9.]+$/.test(text);
  return isQuoted ? `${goQuote(text)} in quotes: remove the quotes` : goQuote(text);
}
