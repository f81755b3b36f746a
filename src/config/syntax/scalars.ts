// Reads one scalar for the lexer: a quoted, block or bare string, a number, a date, a boolean or a
// variable reference.

import { pushAll } from "../../base/lists.ts";
import { utf8Bytes } from "../../base/text.ts";
import { Cursor, formatCharacter, isBreak, isDigit, nothing } from "./cursor.ts";
import type { Token, TokenKind } from "./token.ts";

const longestBoolean = "false".length;
const booleanWord = /^(?:true|false|on|off|yes|no)$/i;
const integer = /^-?[0-9]+(?:[kmgtpe][bi]*)?$/i;
const float = /^-?[0-9]+(?:\.[0-9]+)?(?:e[-+]?[0-9]+)?$/i;
const date = /^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}Z$/;
/** Matches an unquoted word. Unlike in nats-server, a closing bracket also ends a number. */
const word = /[^\n \t\0;,\]}'\\]*/y;
const wordWithEscapes = /^(?:[^\n \t\0;,\]}'\\]|\\(?:[tnr"\\]|x[0-9a-f]{2}))*$/i;
const doubleQuotedRun = /[^"\\\0]*/y;
const singleQuotedRun = /[^'\0]*/y;
/**
 * Matches the values after which nats-server recognizes a comment that is not preceded by a space.
 */
const commented =
  /^(-[0-9]+(?:[kmgtpe][bi]*)?|-?[0-9]+\.[0-9]+(?:\.[0-9.:-]*)?|[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:]{8}Z)(?:#|\/\/)/i;

/** The single-character escapes, which include all those of JSON. */
const escapes: ReadonlyMap<string, string> = new Map([
  ["t", "\t"],
  ["n", "\n"],
  ["r", "\r"],
  ["b", "\b"],
  ["f", "\f"],
  ['"', '"'],
  ["/", "/"],
  ["\\", "\\"],
]);

const decoder: TextDecoder = new TextDecoder("utf-8", { ignoreBOM: true });

export function readScalar(cursor: Cursor): Token {
  switch (cursor.peek()) {
    case "'":
      return singleQuoted(cursor);
    case '"':
      return doubleQuoted(cursor);
    case "(":
      return blockString(cursor);
    case "\n":
      cursor.take();
      return cursor.fail("Expected value but found new line");
    default:
      return bare(cursor);
  }
}

/**
 * Reads a whole text as one bare value. Escapes are decoded only if the text contains no character
 * that would end a bare value.
 */
export function readWhole(text: string): Token {
  const cursor = new Cursor(text);
  const start = cursor.mark();
  if (text.includes("\\") && wordWithEscapes.test(text)) {
    return bareWithEscapes(cursor, "", start);
  }
  return cursor.token(kindOf(text), text, start);
}

function singleQuoted(cursor: Cursor): Token {
  cursor.take();
  const start = cursor.mark();
  const text = cursor.takeMatch(singleQuotedRun);
  failAtEnd(cursor);
  const token = cursor.token("string", text, start);
  cursor.take();
  return token;
}

function doubleQuoted(cursor: Cursor): Token {
  cursor.take();
  const start = cursor.mark();
  const text = cursor.takeMatch(doubleQuotedRun);
  const token = cursor.token("string", cursor.peek() === '"' ? text : escaped(cursor, text), start);
  cursor.take();
  return token;
}

/**
 * Reads the rest of a double-quoted string that contains escapes. `first` is the text before the
 * first escape.
 */
function escaped(cursor: Cursor, first: string): string {
  const parts = new StringParts();
  parts.add(first);
  while (cursor.peek() !== '"') {
    failAtEnd(cursor);
    readEscape(cursor, parts);
    parts.add(cursor.takeMatch(doubleQuotedRun));
  }
  return parts.text();
}

/** Reads a block string, which ends at a closing parenthesis on a line by itself. */
function blockString(cursor: Cursor): Token {
  cursor.take();
  const start = cursor.mark();
  while (!isAtBlockEnd(cursor)) {
    if (cursor.take() === nothing) {
      cursor.fail("Unexpected EOF processing block.");
    }
  }
  if (cursor.unitAt(1) === nothing) {
    // nats-server includes the parenthesis if the file ends there. Do the same, so that the digests
    // match.
    cursor.take();
    return cursor.token("string", cursor.since(start), start);
  }
  const token = cursor.token("string", cursor.since(start), start);
  cursor.take();
  return token;
}

/** Reads an unquoted word. A single quote ends the word and is consumed. */
function bare(cursor: Cursor): Token {
  const start = cursor.mark();
  let text = cursor.takeMatch(word);
  let next = cursor.peek();
  if ((next === "'" || next === "\\") && /^[0-9]+$/.test(text)) {
    // Directly after digits, a single quote or backslash is an ordinary character.
    text += cursor.take() + cursor.takeMatch(word);
    next = cursor.peek();
  }
  if (next === "\\") {
    return bareWithEscapes(cursor, text, start);
  }
  if (next === "'") {
    const token = cursor.token("string", text, start);
    cursor.take();
    return token;
  }
  if (!mayBeNumber(text)) {
    return text.startsWith("$")
      ? cursor.token("variable", text.slice(1), start)
      : cursor.token(kindOf(text), text, start);
  }
  const beforeComment = commented.exec(text)?.[1];
  if (beforeComment !== undefined) {
    cursor.goBack(text.length - beforeComment.length);
    return cursor.token(kindOf(beforeComment), beforeComment, start, true);
  }
  return cursor.token(kindOf(text), text, start);
}

function mayBeNumber(text: string): boolean {
  const first = text[0] ?? "";
  return first === "-" || isDigit(first);
}

function bareWithEscapes(cursor: Cursor, first: string, start: number): Token {
  const parts = new StringParts();
  parts.add(first + cursor.takeMatch(word));
  while (cursor.peek() === "\\") {
    readEscape(cursor, parts);
    parts.add(cursor.takeMatch(word));
  }
  const token = cursor.token("string", parts.text(), start);
  if (cursor.peek() === "'") {
    cursor.take();
  }
  return token;
}

/**
 * Classifies a bare value by its appearance. A key that expects a string still accepts it as a
 * string.
 */
function kindOf(text: string): TokenKind {
  if (!mayBeNumber(text)) {
    return kindOfWord(text);
  }
  if (integer.test(text)) {
    return "integer";
  }
  if (float.test(text)) {
    return "float";
  }
  return date.test(text) ? "date" : "string";
}

function kindOfWord(text: string): TokenKind {
  if (text.length > longestBoolean) {
    return "string";
  }
  if (booleanWord.test(text)) {
    return "boolean";
  }
  return text === "null" ? "null" : "string";
}

function readEscape(cursor: Cursor, parts: StringParts): void {
  cursor.take();
  const char = cursor.take();
  const meaning = escapes.get(char);
  if (meaning !== undefined) {
    parts.add(meaning);
  } else if (char === "u") {
    parts.add(codePoint(cursor));
  } else if (char === "x") {
    parts.addByte(byte(cursor));
  } else {
    cursor.fail(
      `Invalid escape character '${formatCharacter(char)}'. Only the following escape characters are allowed: \\xXX, \\uXXXX, \\t, \\n, \\r, \\b, \\f, \\", \\/, \\\\.`,
    );
  }
}

function byte(cursor: Cursor): number {
  for (let digit = 0; digit < 2; digit++) {
    if (isBreak(cursor.take())) {
      cursor.fail("Expected two hexadecimal digits after '\\x', but hit end of line");
    }
  }
  const digits = cursor.unitAt(-2) + cursor.unitAt(-1);
  if (!/^[0-9a-f]{2}$/i.test(digits)) {
    cursor.fail(`Expected two hexadecimal digits after '\\x', but got '${digits}'`);
  }
  return Number.parseInt(digits, 16);
}

const fourDigits = /[0-9a-f]{4}/iy;
const lowSurrogate = /\\u(?=d[c-f])/iy;

/** Decodes a \u escape. As in JSON, a code point above U+FFFF is written as a surrogate pair. */
function codePoint(cursor: Cursor): string {
  const first = unit(cursor);
  const isHigh = first >= "\ud800" && first < "\udc00";
  const text = isHigh && cursor.takeMatch(lowSurrogate) !== "" ? first + unit(cursor) : first;
  return text.isWellFormed() ? text : cursor.fail("Unpaired surrogate after '\\u'");
}

function unit(cursor: Cursor): string {
  const digits = cursor.takeMatch(fourDigits);
  return digits === ""
    ? cursor.fail("Expected four hexadecimal digits after '\\u'")
    : String.fromCharCode(Number.parseInt(digits, 16));
}

function isAtBlockEnd(cursor: Cursor): boolean {
  const after = cursor.unitAt(1);
  return (
    cursor.peek() === ")" && cursor.unitAt(-1) === "\n" && (after === "\n" || after === nothing)
  );
}

function failAtEnd(cursor: Cursor): void {
  if (cursor.peek() === nothing) {
    cursor.fail("Unexpected EOF.");
  }
}

/**
 * Assembles a string from text and escaped bytes. Consecutive escaped bytes may form one UTF-8
 * character.
 */
class StringParts {
  readonly #pieces: (string | number)[] = [];
  #hasWideBytes = false;

  add(text: string): void {
    this.#pieces.push(text);
  }

  addByte(value: number): void {
    this.#hasWideBytes ||= value > 0x7f;
    this.#pieces.push(value > 0x7f ? value : String.fromCharCode(value));
  }

  text(): string {
    if (!this.#hasWideBytes) {
      return this.#pieces.join("");
    }
    const bytes: number[] = [];
    for (const piece of this.#pieces) {
      if (typeof piece === "number") {
        bytes.push(piece);
      } else {
        pushAll(bytes, utf8Bytes(piece));
      }
    }
    return decoder.decode(Uint8Array.from(bytes));
  }
}
