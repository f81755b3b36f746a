// Converts a value in the configuration tree to the type that its key requires, or throws
// WrongType.

import { isSigningNkey, isXkey } from "../../formats/ml-dsa-nkey.ts";
import { isPort, portForm } from "../options/listen-options.ts";
import { parseDuration } from "../syntax/quantity.ts";
import { type ConfigEntries, type ConfigNode, takeText } from "../syntax/tree.ts";
import { type Diagnostics, WrongType } from "./diagnostics.ts";
import { alternatives, wrongKind, wrongValue } from "./wrong-value.ts";

export const durationForm = 'a duration like "30s" or "1h30m"';

/** Numbers, dates and booleans are also accepted as strings, spelled as in the file. */
export function stringOf(node: ConfigNode): string {
  const text = takeText(node);
  if (text !== null) {
    return text;
  }
  const isCommented = "written" in node.content;
  const takes = isCommented ? "a string (quote it if it contains a comment marker)" : "a string";
  throw new WrongType(node, wrongKind(node, takes));
}

/** Returns null for an empty string. */
export function stringOrNull(node: ConfigNode): string | null {
  const text = stringOf(node);
  return text === "" ? null : text;
}

type PublicKeyRole = "account" | "curve" | "operator" | "user";

const publicKeyForms: Readonly<Record<PublicKeyRole, string>> = {
  account: "an account public key (A...)",
  curve: "a public xkey (X...)",
  operator: "an operator public key (O...)",
  user: "a user public key (U...)",
};

/** The error message omits an invalid value, because it may be the secret seed. */
export function publicKeyOf(node: ConfigNode, role: PublicKeyRole): string {
  const text = stringOf(node);
  if (!(role === "curve" ? isXkey(text) : isSigningNkey(text, role))) {
    throw new WrongType(node, wrongKind(node, publicKeyForms[role]));
  }
  return text;
}

/** Returns the matching word from `words`, ignoring case. */
export function choiceOf<Word extends string>(node: ConfigNode, words: readonly Word[]): Word {
  const text = textOf(node)?.toLowerCase();
  const found = words.find((word) => word.toLowerCase() === text);
  if (found === undefined) {
    const known = words.filter((word) => word !== "");
    throw new WrongType(node, wrongValue(node, alternatives(known)), {
      written: text ?? "",
      known,
    });
  }
  return found;
}

export function booleanOf(node: ConfigNode): boolean {
  if (node.content.kind !== "boolean") {
    throw new WrongType(node, wrongValue(node, "true or false"));
  }
  return node.content.value;
}

export function integerOf(node: ConfigNode, takes = "an integer"): number {
  const { content } = node;
  // Programs that write JSON may write 1000000 as 1e+06 or 1000000.0.
  const isWhole =
    content.kind === "integer" || (content.kind === "float" && Number.isInteger(content.value));
  if (!isWhole) {
    throw new WrongType(node, wrongValue(node, takes));
  }
  return Number(content.value);
}

export function integerBetween(
  node: ConfigNode,
  min: number,
  max: number,
  takes: string = `a number from ${min} to ${max}`,
): number {
  const value = integerOf(node, takes);
  if (value < min || value > max) {
    throw new WrongType(node, wrongValue(node, takes));
  }
  return value;
}

const sizeSuffixes: ReadonlyMap<string, number> = new Map([
  ["K", 2 ** 10],
  ["M", 2 ** 20],
  ["G", 2 ** 30],
  ["T", 2 ** 40],
]);

/** Reads a size in bytes: a number, or a string like "10G". */
export function sizeOf(node: ConfigNode): number {
  const takes = 'a size like 10GB or "10G"';
  if (node.content.kind !== "string") {
    return integerOf(node, takes);
  }
  const { text } = node.content;
  const factor = sizeSuffixes.get(text.slice(-1));
  const size = Number(text.slice(0, -1)) * (factor ?? Number.NaN);
  if (text !== "" && !(/^[-+]?[0-9]+.$/.test(text) && Math.abs(size) < 2 ** 63)) {
    throw new WrongType(node, wrongValue(node, takes));
  }
  return text === "" ? 0 : size;
}

/** Returns the port as written, where -1 means any free port. */
export function portOf(node: ConfigNode): number {
  const port = integerOf(node, portForm);
  if (!isPort(port)) {
    throw new WrongType(node, wrongValue(node, portForm));
  }
  return port;
}

export function itemsOf(node: ConfigNode, takes = "a list"): readonly ConfigNode[] {
  if (node.content.kind !== "array") {
    throw new WrongType(node, wrongKind(node, takes));
  }
  return node.content.items;
}

export function entriesOf(node: ConfigNode, takes = "a block"): ConfigEntries {
  if (node.content.kind !== "map") {
    throw new WrongType(node, wrongKind(node, takes));
  }
  return node.content.entries;
}

/** Accepts one string or a list of strings. */
export function stringsOf(node: ConfigNode): readonly string[] {
  if (node.content.kind === "map") {
    throw new WrongType(node, wrongKind(node, "a string or a list of strings"));
  }
  return node.content.kind === "array"
    ? node.content.items.map((item) => stringOf(item))
    : [stringOf(node)];
}

/** Reads a block whose values are all strings. */
export function textsOf(
  node: ConfigNode,
  diagnostics: Diagnostics,
): Readonly<Record<string, string>> {
  const texts = entriesOf(node, "a block of strings").flatMap((value) => {
    const text = diagnostics.guard(() => stringOf(value));
    return text === null ? [] : [[value.key, text]];
  });
  return Object.fromEntries(texts);
}

/** Returns milliseconds. A plain integer is taken as seconds, with a warning. */
export function durationOf(
  node: ConfigNode,
  field: string,
  diagnostics: Diagnostics,
  takes: string = durationForm,
): number {
  const millis = durationIn(node);
  if (millis !== null) {
    return millis;
  }
  const seconds = integerOf(node, takes);
  diagnostics.warnAboutUse(node, field, `${field} should be converted to a duration`);
  return seconds * 1000;
}

/** Reads a percentage from `min` to 100, with or without the % sign. */
export function percentOf(
  node: ConfigNode,
  min: 0 | 1,
  takes = `a percentage from ${min} to 100`,
): number {
  const text = textOf(node)?.replace(/%$/, "") ?? "";
  const percent = /^\+?[0-9]+$/.test(text) ? Number(text) : -1;
  if (percent < min || percent > 100) {
    throw new WrongType(node, wrongValue(node, takes));
  }
  return percent;
}

/** Reads a duration with a unit and returns milliseconds. A plain number of seconds is rejected. */
export function exactDurationOf(node: ConfigNode): number {
  const millis = durationIn(node);
  if (millis === null) {
    throw new WrongType(node, wrongValue(node, durationForm));
  }
  return millis;
}

/** Reads whole or fractional seconds, or a duration, and returns seconds. */
export function secondsOf(node: ConfigNode): number {
  const { content } = node;
  const millis = durationIn(node);
  if (millis !== null) {
    return millis / 1000;
  }
  if (content.kind !== "integer" && content.kind !== "float") {
    throw new WrongType(node, wrongValue(node, `seconds, or ${durationForm}`));
  }
  return Number(content.value);
}

/**
 * Returns milliseconds. An unquoted `2m` means two minutes here, but two million where a size is
 * expected.
 */
function durationIn(node: ConfigNode): number | null {
  const text = textOf(node);
  if (text === null || (node.content.kind !== "string" && !/[a-z]/i.test(text))) {
    return null;
  }
  const duration = parseDuration(text);
  return duration.ok ? duration.value : null;
}

/** Returns a scalar's source text without marking the node as text, unlike `takeText`. */
function textOf({ content }: ConfigNode): string | null {
  switch (content.kind) {
    case "null":
    case "array":
    case "map":
      return null;
    case "string":
      return content.text;
    default:
      return content.written;
  }
}

/** Formats a value for messages that quote it. */
export function formatValue(node: ConfigNode): string {
  const content = node.content;
  switch (content.kind) {
    case "string":
    case "date":
      return content.text;
    case "null":
      return content.kind;
    case "array":
      return `[${content.items.map(formatValue).join(" ")}]`;
    case "map":
      return `map[${content.entries.map(({ key }) => key).join(" ")}]`;
    default:
      return content.written ?? String(content.value);
  }
}
