// Parses and prints JSON without losing digits of large integers. Key order is preserved, and syntax errors use the wording of
// Go's decoder, which tools show to their users. formats/json-kinds.ts turns the values into typed fields.

/** An integer is a number if a double holds it exactly, otherwise a bigint. Keys keep their order from the text. */
export type JsonValue =
  | string
  | number
  | bigint
  | boolean
  | null
  | JsonDecimal
  | readonly JsonValue[]
  | JsonMap;

export type JsonMap = ReadonlyMap<string, JsonValue>;

/** The source text of a number that has a fraction or an exponent, or is too long for a 64-bit integer. */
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
  /** The number of characters read, including the invalid one. */
  readonly offset: number;
}

export interface JsonTexts {
  readonly values: readonly JsonValue[];
  readonly error: JsonProblem | null;
}

/** Matches texts for which JSON.parse could lose a number's notation, its digits, or the order of keys. */
const needsCare = /(?:^|"\s*:|[[,])\s*-?\d+[.eE]|"\d+"\s*:|\d{16}/;

/** The fast path, using JSON.parse. Returns undefined if the text is invalid or matches `needsCare`. */
function plainValue(text: string): JsonValue | undefined {
  if (needsCare.test(text)) {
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
  if (depth > maxDepth || typeof value !== "object") {
    throw new JsonSyntaxError("", 0, false);
  }
  if (Array.isArray(value)) {
    return value.map((entry: unknown) => exactly(entry, depth + 1));
  }
  const map = new Map<string, JsonValue>();
  for (const [key, entry] of Object.entries(value)) {
    map.set(key.toWellFormed(), exactly(entry, depth + 1));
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
/** Limits the parser's recursion. API messages need far less. */
const maxDepth = 500;
/** No 64-bit integer has more characters, so longer numbers are not converted. */
const maxIntegerLength = 20;

const whitespace = /[ \t\r\n]*/y;
/** Matches any characters except quotes, backslashes and control characters. */
const plainCharacters = /[ -!\u0023-[\]-\uffff]*/y;
const numberForm = /-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?/y;
const integerForm = /^-?[0-9]+$/;
const hexForm = /^[0-9a-fA-F]$/;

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
    if (depth > maxDepth) {
      throw new JsonSyntaxError("exceeded max depth", this.#at + 1, false);
    }
    switch (this.#text.charAt(this.#at)) {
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
        throw this.#mismatch("in string literal");
      }
      text += this.#escape();
    }
  }

  #escape(): string {
    const character = this.#text.charAt(this.#at);
    if (character !== "u") {
      const meant = Object.hasOwn(escapes, character) ? escapes[character] : undefined;
      if (meant === undefined) {
        throw this.#mismatch("in string escape code");
      }
      this.#at += 1;
      return meant;
    }
    this.#at += 1;
    const start = this.#at;
    while (this.#at < start + 4) {
      if (!hexForm.test(this.#text.charAt(this.#at))) {
        throw this.#mismatch("in \\u hexadecimal character escape");
      }
      this.#at += 1;
    }
    return String.fromCharCode(Number.parseInt(this.#text.slice(start, this.#at), 16));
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
      throw this.#mismatch("after decimal point in numeric literal");
    }
    if ((next === "e" || next === "E") && !/[eE]/.test(text)) {
      this.#at += /[+-]/.test(this.#text.charAt(this.#at + 1)) ? 2 : 1;
      throw this.#mismatch("in exponent of numeric literal");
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
    return point === undefined
      ? new JsonSyntaxError("", this.#at, true)
      : new JsonSyntaxError(`invalid character ${quoted(point)} ${context}`, this.#at + 1, false);
  }
}

function numberOf(text: string): JsonValue {
  if (!integerForm.test(text) || text.length > maxIntegerLength) {
    return new JsonDecimal(text);
  }
  const value = Number(text);
  return Number.isSafeInteger(value) ? value + 0 : BigInt(text);
}

function quoted(point: number): string {
  if (point === 0x27) {
    return "'\\''";
  }
  if (point === 0x22) {
    return "'\"'";
  }
  const character = JSON.stringify(String.fromCodePoint(point)).slice(1, -1);
  const isControl = point < 0x20 && character.startsWith("\\u");
  return `'${isControl ? `\\x${point.toString(16).padStart(2, "0")}` : character}'`;
}
