// Parses JSON from outside and checks its shape. A reader names the fields it wants and their
// defaults; a field of the wrong type is reported, never cast or converted.

import { accepted, type Result, refused } from "../base/result.ts";
import { maxJsonDepth, parseJsonText, syntaxErrorText } from "./exact-json.ts";
import { withoutLoneSurrogates } from "./json-surrogates.ts";

export type JsonObject = Readonly<Record<string, unknown>>;

/**
 * Parses any JSON text into plain values, with numbers as doubles. A refusal is the syntax error in
 * the wording of Go.
 */
export function parseJson(text: string): Result<unknown, string> {
  if (text.length > 2 * maxJsonDepth && hasManyBrackets(text) && isNestedTooDeeply(text)) {
    return refused("exceeded max depth");
  }
  try {
    return accepted(JSON.parse(withoutLoneSurrogates(text)));
  } catch {
    const { error } = parseJsonText(text);
    return refused(error === null ? "invalid JSON" : syntaxErrorText(error));
  }
}

/**
 * Much faster than `isNestedTooDeeply` for a long text with few objects, such as a list of
 * subjects.
 */
function hasManyBrackets(text: string): boolean {
  let count = 0;
  for (const bracket of "[{") {
    for (let at = text.indexOf(bracket); at >= 0 && count <= maxJsonDepth; count++) {
      at = text.indexOf(bracket, at + 1);
    }
  }
  return count > maxJsonDepth;
}

function isNestedTooDeeply(text: string): boolean {
  let depth = 0;
  let isInString = false;
  for (let at = 0; at < text.length && depth <= maxJsonDepth; at++) {
    const character = text[at];
    if (character === '"') {
      isInString = !isInString;
    } else if (isInString) {
      at += character === "\\" ? 1 : 0;
    } else if (character === "[" || character === "{") {
      depth++;
    } else if (character === "]" || character === "}") {
      depth--;
    }
  }
  return depth > maxJsonDepth;
}

/** Parses a JSON text that must be an object. */
export function parseJsonObject(text: string): Result<JsonObject, string> {
  const parsed = parseJson(text);
  if (!parsed.ok) {
    return parsed;
  }
  return isJsonObject(parsed.value)
    ? accepted(parsed.value)
    : refused(`expected an object but found ${typeNameOf(parsed.value)}`);
}

/**
 * Like `parseJsonObject`, for JSON that is encoded again: an integer that a double would round is
 * kept as its source text.
 */
export function parseRelayedObject(text: string): Result<JsonObject, string> {
  const parsed = parseJsonObject(text);
  const keepExact = (_key: string, value: unknown, context?: { source: string }): unknown =>
    typeof value === "number" && !Number.isSafeInteger(value) && context
      ? JSON.rawJSON(context.source)
      : value;
  return parsed.ok && /\d{16}/.test(text)
    ? accepted(JSON.parse(withoutLoneSurrogates(text), keepExact))
    : parsed;
}

export function isJsonObject(value: unknown): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/**
 * The fields of one object. An absent or null field gives the default. So does a field of the wrong
 * type, which is recorded in `problem`: check it after reading the last field. As in Go, names are
 * case-insensitive and the last match wins.
 */
export class Fields {
  /** The fields by their names in lower case. */
  readonly #values: JsonObject;
  #problem: string | null = null;

  constructor(object: JsonObject) {
    this.#values = withLowerCaseNames(object);
  }

  /** The first field that had a wrong type; null when all were as asked for. */
  get problem(): string | null {
    return this.#problem;
  }

  has(name: string): boolean {
    return this.#value(name) !== undefined;
  }

  string<T extends string | null>(name: string, otherwise: T): string | T {
    const value = this.#value(name);
    return typeof value === "string" ? value : this.#otherwise(name, "string", value, otherwise);
  }

  boolean<T extends boolean | null>(name: string, otherwise: T): boolean | T {
    const value = this.#value(name);
    return typeof value === "boolean" ? value : this.#otherwise(name, "boolean", value, otherwise);
  }

  /** A whole number that a double represents exactly. */
  integer<T extends number | null>(name: string, otherwise: T): number | T {
    const value = this.#value(name);
    return typeof value === "number" && Number.isSafeInteger(value)
      ? value
      : this.#otherwise(name, "integer", value, otherwise);
  }

  /** A limit in the range of an int64. Beyond 2^53, the result is the nearest double. */
  limit(name: string, otherwise: number): number {
    const value = this.#value(name);
    return typeof value === "number" && Number.isInteger(value) && Math.abs(value) <= 2 ** 63
      ? value
      : this.#otherwise(name, "integer", value, otherwise);
  }

  number(name: string, otherwise: number): number {
    const value = this.#value(name);
    // JSON.parse turns 1e400 into Infinity.
    return typeof value === "number" && Number.isFinite(value)
      ? value
      : this.#otherwise(name, "number", value, otherwise);
  }

  object(name: string): JsonObject | null {
    const value = this.#value(name);
    return isJsonObject(value) ? value : this.#otherwise(name, "object", value, null);
  }

  /** An array, whatever its entries. */
  array(name: string): readonly unknown[] {
    const value = this.#value(name);
    return Array.isArray(value) ? value : this.#otherwise(name, "array", value, []);
  }

  strings(name: string): readonly string[] {
    const strings: string[] = [];
    for (const entry of this.array(name)) {
      if (typeof entry === "string") {
        strings.push(entry);
      } else {
        this.#otherwise(name, "array of strings", entry ?? "null", null);
      }
    }
    return strings;
  }

  /** The entries of an object whose values are all strings. */
  stringEntries(name: string): readonly (readonly [string, string])[] {
    const entries: [string, string][] = [];
    for (const [key, entry] of Object.entries(this.object(name) ?? {})) {
      if (typeof entry === "string") {
        entries.push([key, entry]);
      } else {
        this.#otherwise(name, "object of strings", entry, null);
      }
    }
    return entries;
  }

  #value(name: string): unknown {
    const lower = name.toLowerCase();
    return Object.hasOwn(this.#values, lower) ? (this.#values[lower] ?? undefined) : undefined;
  }

  #otherwise<T>(name: string, wanted: string, found: unknown, fallback: T): T {
    if (found !== undefined && this.#problem === null) {
      this.#problem = `field ${JSON.stringify(name)} must be of type ${wanted}, not ${typeNameOf(found)}`;
    }
    return fallback;
  }
}

/** Of the names that differ only in case, the last one that is not null counts. */
function withLowerCaseNames(object: JsonObject): JsonObject {
  const names = Object.keys(object);
  if (names.every((name) => name === name.toLowerCase())) {
    return object;
  }
  const given = names.filter((name) => object[name] !== null);
  return Object.fromEntries(given.map((name) => [name.toLowerCase(), object[name]]));
}

function typeNameOf(value: unknown): string {
  if (value === null) {
    return "null";
  }
  return Array.isArray(value) ? "array" : typeof value;
}
