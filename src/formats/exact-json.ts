// Parses and prints JSON without losing digits of large integers. Key order is preserved, and
// syntax errors use the wording of Go's decoder, which tools show to their users.
// formats/json-kinds.ts turns the values into typed fields.

import { utf8Bytes } from "../base/text.ts";
import { goQuote, goQuoteCharacter } from "./go-quote.ts";

/**
 * An integer is a number if a double represents it exactly, otherwise a bigint. Keys keep their
 * order from the text.
 */
export type JsonValue =
  string | number | bigint | boolean | null | JsonDecimal | readonly JsonValue[] | JsonMap;

export type JsonMap = ReadonlyMap<string, JsonValue>;

/**
 * The source text of a number that has a fraction or an exponent, or is too long for a 64-bit
 * integer.
 */
export class JsonDecimal {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }
}

export interface JsonProblem {
  /** The text ended prematurely; `message` is then empty. */
  readonly isCutShort: boolean;
  readonly message: string;
  /** The number of bytes read, including the invalid character. */
  readonly offset: number;
}

export interface JsonTexts {
  readonly values: readonly JsonValue[];
  readonly error: JsonProblem | null;
}

/**
 * Matches texts for which JSON.parse could lose a number's notation, its digits, or the order of
 * keys.
 */
const needsExactParser = /(?:^|"\s*:|[[,])\s*-?\d+[.eE]|"\d+"\s*:|\d{16}/;

/**
 * The fast path, using JSON.parse. Returns undefined if the text is invalid or matches
 * `needsExactParser`.
 */
function plainValue(text: string): JsonValue | undefined {
  if (needsExactParser.test(text)) {
    return undefined;
  }
  try {
    return exactly(JSON.parse(text), 0);
  } catch {
    return undefined;
  }
}

/** Converts a result of JSON.parse to a JsonValue. */
function exactly(value: unknown, depth: number): JsonValue {
  if (typeof value === "string") {
    return value.toWellFormed();
  }
  if (typeof value === "number") {
    return value + 0;
  }
  if (typeof value === "boolean" || value === null) {
    return value;
  }
  if (depth >= maxJsonDepth || typeof value !== "object") {
    throw new JsonSyntaxError("", 0, false);
  }
  if (Array.isArray(value)) {
    return value.map((entry: unknown) => exactly(entry, depth + 1));
  }
  const map = new Map<string, JsonValue>();
  for (const key of Object.keys(value)) {
    map.set(key.toWellFormed(), exactly((value as Record<string, unknown>)[key], depth + 1));
  }
  return map;
}

/** Parses a sequence of JSON values. On an error, the values before it are returned too. */
export function parseJsonTexts(text: string): JsonTexts {
  return parse(text, (parser, values) => {
    while (!parser.isAtEnd) {
      values.push(parser.value(0));
    }
  });
}

/** Parses exactly one value. Trailing text is an error. */
export function parseJsonText(text: string): JsonTexts {
  return parse(text, (parser, values) => {
    const value = parser.value(0);
    parser.end();
    values.push(value);
  });
}

/** The message for a syntax error in a text that must be exactly one value. */
export function syntaxErrorText(error: JsonProblem): string {
  return error.isCutShort ? "unexpected end of JSON input" : error.message;
}

function parse(text: string, read: (parser: Parser, values: JsonValue[]) => void): JsonTexts {
  const plain = plainValue(text);
  if (plain !== undefined) {
    return { values: [plain], error: null };
  }
  const values: JsonValue[] = [];
  try {
    read(new Parser(text), values);
    return { values, error: null };
  } catch (error) {
    if (error instanceof JsonSyntaxError) {
      return { values, error };
    }
    throw error;
  }
}

/** Returns a value that JSON.stringify prints with all its digits. */
export function exactInteger(value: bigint): number | object {
  return value >= smallestSafe && value <= largestSafe
    ? Number(value)
    : JSON.rawJSON(value.toString());
}

/** Like `exactInteger`, but returns undefined for 0, like Go's `omitempty`. */
export function exactNonZero(value: bigint): number | object | undefined {
  return value === 0n ? undefined : exactInteger(value);
}

declare global {
  interface JSON {
    rawJSON(text: string): object;
  }
}

const smallestSafe = BigInt(Number.MIN_SAFE_INTEGER);
const largestSafe = BigInt(Number.MAX_SAFE_INTEGER);
/**
 * Far deeper than any document of the protocol, and shallow enough for recursive code such as
 * JSON.stringify.
 */
export const maxJsonDepth = 1000;
/** No 64-bit integer has more characters, so longer numbers are not converted. */
const maxIntegerLength = 20;

const whitespace = /[ \t\r\n]*/y;
/** Matches any characters except quotes, backslashes and control characters. */
const plainCharacters = /[ -!\u0023-[\]-\uffff]*/y;
const numberForm = /-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?/y;
const integerForm = /^-?[0-9]+$/;
const unicodeEscape = /^\\u[0-9a-fA-F]{4}$/;
const escapeStart = /^\\(?:u[0-9a-fA-F]*)?$/;

const escapes: Readonly<Record<string, string>> = {
  '"': '"',
  "\\": "\\",
  "/": "/",
  b: "\b",
  f: "\f",
  n: "\n",
  r: "\r",
  t: "\t",
};

/** A syntax error. It unwinds the parser's recursion and never leaves this file as an exception. */
class JsonSyntaxError extends Error implements JsonProblem {
  readonly isCutShort: boolean;
  readonly offset: number;

  constructor(message: string, offset: number, isCutShort: boolean) {
    super(message);
    this.offset = offset;
    this.isCutShort = isCutShort;
  }
}

class Parser {
  readonly #text: string;
  #at = 0;

  constructor(text: string) {
    this.#text = text;
  }

  get isAtEnd(): boolean {
    this.#take(whitespace);
    return this.#at >= this.#text.length;
  }

  end(): void {
    if (!this.isAtEnd) {
      throw this.#mismatch("after top-level value");
    }
  }

  value(depth: number): JsonValue {
    this.#take(whitespace);
    const first = this.#text.charAt(this.#at);
    if (depth >= maxJsonDepth && (first === "{" || first === "[")) {
      throw this.#error("exceeded max depth", this.#at + 1);
    }
    switch (first) {
      case "{":
        return this.#object(depth);
      case "[":
        return this.#array(depth);
      case '"':
        return this.#string();
      case "t":
        return this.#literal("true", true);
      case "f":
        return this.#literal("false", false);
      case "n":
        return this.#literal("null", null);
      default:
        return this.#number();
    }
  }

  #object(depth: number): JsonMap {
    const map = new Map<string, JsonValue>();
    this.#at += 1;
    this.#take(whitespace);
    if (this.#takes("}")) {
      return map;
    }
    for (;;) {
      this.#take(whitespace);
      if (this.#text.charAt(this.#at) !== '"') {
        throw this.#mismatch("looking for beginning of object key string");
      }
      const key = this.#string();
      this.#take(whitespace);
      if (!this.#takes(":")) {
        throw this.#mismatch("after object key");
      }
      map.set(key, this.value(depth + 1));
      this.#take(whitespace);
      if (this.#takes("}")) {
        return map;
      }
      if (!this.#takes(",")) {
        throw this.#mismatch("after object key:value pair");
      }
    }
  }

  #array(depth: number): readonly JsonValue[] {
    const values: JsonValue[] = [];
    this.#at += 1;
    this.#take(whitespace);
    if (this.#takes("]")) {
      return values;
    }
    for (;;) {
      values.push(this.value(depth + 1));
      this.#take(whitespace);
      if (this.#takes("]")) {
        return values;
      }
      if (!this.#takes(",")) {
        throw this.#mismatch("after array element");
      }
    }
  }

  #string(): string {
    this.#at += 1;
    let text = "";
    for (;;) {
      text += this.#take(plainCharacters);
      if (this.#takes('"')) {
        return text.toWellFormed();
      }
      if (!this.#takes("\\")) {
        throw this.#mismatch("in string");
      }
      text += this.#escape();
    }
  }

  #escape(): string {
    const start = this.#at - 1;
    const character = this.#text.charAt(this.#at);
    const end = start + (character === "u" ? 6 : 2);
    const written = this.#text.slice(start, end);
    const meant = unicodeEscape.test(written)
      ? String.fromCharCode(Number.parseInt(written.slice(2), 16))
      : escapes[character];
    if (meant === undefined) {
      throw end > this.#text.length && escapeStart.test(written)
        ? new JsonSyntaxError("", 0, true)
        : this.#error(`invalid escape sequence ${quotedEscape(written)} in string`, end);
    }
    this.#at = end;
    return meant;
  }

  #literal<T>(word: string, value: T): T {
    for (const expected of word) {
      if (!this.#takes(expected)) {
        throw this.#mismatch(`in literal ${word} (expecting '${expected}')`);
      }
    }
    return value;
  }

  #number(): JsonValue {
    const start = this.#at;
    const text = this.#take(numberForm);
    if (text === "") {
      const isNumber = this.#takes("-");
      throw this.#mismatch(isNumber ? "in numeric literal" : "looking for beginning of value");
    }
    const next = this.#text.charAt(this.#at);
    if (next === "." && integerForm.test(text)) {
      this.#at += 1;
      throw this.#mismatch("in numeric literal");
    }
    if ((next === "e" || next === "E") && !/[eE]/.test(text)) {
      this.#at += /[+-]/.test(this.#text.charAt(this.#at + 1)) ? 2 : 1;
      throw this.#mismatch("in numeric literal");
    }
    return numberOf(this.#text.slice(start, this.#at));
  }

  #take(form: RegExp): string {
    form.lastIndex = this.#at;
    const found = form.exec(this.#text)?.[0] ?? "";
    this.#at += found.length;
    return found;
  }

  #takes(character: string): boolean {
    if (this.#text.charAt(this.#at) !== character) {
      return false;
    }
    this.#at += 1;
    return true;
  }

  #mismatch(context: string): JsonSyntaxError {
    const point = this.#text.codePointAt(this.#at);
    if (point === undefined) {
      return new JsonSyntaxError("", 0, true);
    }
    const found = String.fromCodePoint(point);
    const message = `invalid character ${goQuoteCharacter(found)} ${context}`;
    return this.#error(message, this.#at + found.length);
  }

  #error(message: string, end: number): JsonSyntaxError {
    return new JsonSyntaxError(message, utf8Bytes(this.#text.slice(0, end)).length, false);
  }
}

function numberOf(text: string): JsonValue {
  if (!integerForm.test(text) || text.length > maxIntegerLength) {
    return new JsonDecimal(text);
  }
  const value = Number(text);
  return Number.isSafeInteger(value) ? value + 0 : BigInt(text);
}

function quotedEscape(written: string): string {
  return /[`\p{C}\p{Z}]/u.test(written) ? goQuote(written) : `\`${written}\``;
}
