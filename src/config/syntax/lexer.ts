// Splits configuration text into tokens. Variables and included files are resolved by the parser.

import { Cursor, formatCharacter, isBreak, isDigit, isSpace, nothing } from "./cursor.ts";
import { readScalar } from "./scalars.ts";
import type { SourceLines, Token, TokenKind } from "./token.ts";

/** A "block" here is a pair of braces around a whole file, as in JSON. */
type Nesting = "top" | "block" | "map" | "array";
type Expected = "entry" | "value" | "after value" | "block end";

const nestingLimit = 1000;
const separator = /[\s\x85]*(?:[=:][\s\x85]*)?/y;
const whitespace = /[^\S\n]*/y;
const spacedBracket = /[ \t\r\n]*[[{]/y;
const spacesAndLines = /[ \t\r\n]*/y;
const restOfKey = /[^\s\x85=:\0]*/y;
const singleQuotedKey = /[^'\0]*/y;
const includedFile = /[^\n \t;}'\0]*/y;
const doubleQuotedKey = /[^"\\\0]*(?:\\[^\0][^"\\\0]*)*/y;

/** Shared tokens, because the positions of these kinds are never reported. */
const starts = {
  "map start": startOf("map start"),
  "array start": startOf("array start"),
} as const;

export class Lexer {
  readonly #cursor: Cursor;
  readonly #nesting: Nesting[] = ["top"];
  #expected: Expected = "entry";

  constructor(text: string) {
    this.#cursor = new Cursor(text);
  }

  get lines(): SourceLines {
    return this.#cursor.lines;
  }

  /** Returns the next token. Once the text is exhausted, every call returns an end token. */
  next(): Token {
    for (;;) {
      const token = this.#step();
      if (token !== null) {
        return token;
      }
    }
  }

  #step(): Token | null {
    const inside = this.#nesting.at(-1) ?? "top";
    switch (this.#expected) {
      case "entry":
        return this.#entry(inside);
      case "value":
        return inside === "map" ? this.#mapValue() : this.#openValue();
      case "after value":
        return this.#afterValue(inside);
      default:
        return this.#blockEnd();
    }
  }

  // States at the start of an entry.

  #entry(inside: Nesting): Token | null {
    this.#cursor.skipSpace();
    if (this.#cursor.skipComment()) {
      return null;
    }
    switch (inside) {
      case "map":
        return this.#mapEntry();
      case "array":
        return this.#arrayEntry();
      default:
        return this.#openEntry(inside);
    }
  }

  #openEntry(inside: "top" | "block"): Token | null {
    const start = this.#cursor.mark();
    switch (this.#cursor.peek()) {
      case nothing:
        this.#cursor.take();
        return this.#cursor.hasMovedSince(start)
          ? this.#cursor.fail("Unexpected EOF.")
          : this.#cursor.token("end", "", start);
      case "/":
        this.#cursor.take();
        return this.#cursor.fail("Unexpected EOF.");
      case "{":
        this.#cursor.take();
        this.#enter("block");
        this.#expected = "entry";
        return null;
      case "}":
        if (inside === "block") {
          this.#cursor.take();
          this.#leaveBlock();
          return null;
        }
        return this.#key(inside);
      case "=":
      case ":":
        return this.#cursor.fail(`Unexpected key separator '${this.#cursor.peek()}'`);
      default:
        return this.#key(inside);
    }
  }

  #mapEntry(): Token | null {
    const char = this.#cursor.peek();
    switch (char) {
      case "=":
      case ":":
        return this.#cursor.fail(`Unexpected key separator '${char}'.`);
      case "]":
        return this.#cursor.fail(`Unexpected array end '${char}' processing map.`);
      case nothing:
        return this.#cursor.fail("Unexpected EOF processing map.");
      case "}":
        return this.#close("map end");
      case "/":
        this.#cursor.take();
        return this.#key("map");
      default:
        return this.#key("map");
    }
  }

  #arrayEntry(): Token {
    switch (this.#cursor.peek()) {
      case "/":
      case ",":
        return this.#cursor.fail("Unexpected array value terminator ','.");
      case "]":
        return this.#close("array end");
      default:
        return this.#value();
    }
  }

  #key(inside: Nesting): Token {
    this.#expected = "value";
    const quote = this.#cursor.peek();
    if (quote === '"' || quote === "'") {
      return this.#quotedKey(quote, inside);
    }
    const start = this.#cursor.mark();
    this.#cursor.take();
    this.#cursor.takeMatch(restOfKey);
    const text = this.#cursor.since(start);
    const end = this.#cursor.peek();
    if (end === nothing && inside === "map") {
      this.#cursor.fail("Unexpected EOF processing map key.");
    }
    return isSpace(end) && text.toLowerCase() === "include"
      ? this.#include()
      : this.#cursor.token("key", text, start);
  }

  #quotedKey(quote: string, inside: Nesting): Token {
    this.#cursor.take();
    const start = this.#cursor.mark();
    const isDouble = quote === '"';
    const written = isDouble
      ? this.#cursor.takeMatch(doubleQuotedKey)
      : this.#cursor.takeMatch(singleQuotedKey);
    if (this.#cursor.peek() !== quote) {
      const what = isDouble ? "double quoted" : "quoted";
      this.#cursor.fail(
        inside === "map" ? `Unexpected EOF processing ${what} map key.` : "Unexpected EOF.",
      );
    }
    const key = this.#cursor.token("key", written, start);
    this.#cursor.take();
    return isDouble && written.includes("\\") ? { ...key, text: keyOfJson(written) } : key;
  }

  // States at the start of a key's value.

  #openValue(): Token {
    this.#cursor.skipSpace();
    const char = this.#cursor.peek();
    if (isSeparator(char)) {
      this.#cursor.take();
      // Some JSON formatters put the bracket on a line of its own.
      if (this.#cursor.isAt(spacedBracket)) {
        this.#cursor.skip(spacesAndLines);
      }
    } else if (char === nothing) {
      return this.#cursor.token("end", "", this.#cursor.mark());
    }
    return this.#value();
  }

  #mapValue(): Token {
    this.#cursor.skip(separator);
    switch (this.#cursor.peek()) {
      case ",":
        return this.#cursor.fail('Unexpected map value terminator ",".');
      case "}":
        return this.#cursor.fail("Unexpected map end where a map value is expected.");
      default:
        return this.#value();
    }
  }

  #value(): Token {
    if (isSpace(this.#cursor.peek())) {
      this.#cursor.skip(whitespace);
    }
    this.#expected = "after value";
    switch (this.#cursor.peek()) {
      case "[":
        return this.#open("array", "array start");
      case "{":
        return this.#open("map", "map start");
      default:
        return readScalar(this.#cursor);
    }
  }

  #open(inside: Nesting, kind: keyof typeof starts): Token {
    this.#cursor.take();
    this.#enter(inside);
    this.#expected = "entry";
    return starts[kind];
  }

  #close(kind: TokenKind): Token {
    this.#cursor.take();
    this.#nesting.pop();
    this.#expected = "after value";
    return this.#cursor.token(kind, "", this.#cursor.mark());
  }

  #enter(inside: Nesting): void {
    this.#nesting.push(inside);
    if (this.#nesting.length > nestingLimit) {
      this.#cursor.fail(`Maps and arrays are nested more than ${nestingLimit} levels deep.`);
    }
  }

  #leaveBlock(): void {
    this.#nesting.pop();
    this.#expected = this.#nesting.at(-1) === "block" ? "block end" : "entry";
  }

  // States after a value.

  #afterValue(inside: Nesting): Token | null {
    this.#cursor.skipWhitespace();
    if (this.#cursor.skipComment()) {
      this.#expected = inside === "top" ? "entry" : "after value";
      return null;
    }
    const char = this.#cursor.take();
    if (inside === "map" || inside === "array") {
      return this.#afterNested(inside, char);
    }
    if (char === "/") {
      return null;
    }
    if (inside === "block" && char === "}") {
      this.#leaveBlock();
      return null;
    }
    const isEnd = isBreak(char) || char === ";" || char === ",";
    if (isEnd || (inside === "top" && (char === nothing || char === "}"))) {
      this.#expected = "entry";
      return null;
    }
    const level = inside === "top" ? "top-level" : "block-level";
    return this.#cursor.fail(
      `Expected a ${level} value to end with a new line, comment or EOF, but got '${formatCharacter(char)}' instead.`,
    );
  }

  #afterNested(inside: "map" | "array", char: string): Token | null {
    if (isBreak(char) || char === "," || char === "/" || (inside === "map" && char === ";")) {
      this.#expected = "entry";
      return null;
    }
    const end = inside === "map" ? "}" : "]";
    if (char === end) {
      this.#nesting.pop();
      return this.#cursor.token(`${inside} end`, "", this.#cursor.mark());
    }
    const article = inside === "map" ? "a" : "an";
    return this.#cursor.fail(
      `Expected ${article} ${inside} value terminator "," or ${article} ${inside} terminator "${end}", but got '${formatCharacter(char)}' instead.`,
    );
  }

  /** Handles the text after an inner block, where the outer block either ends or continues. */
  #blockEnd(): null {
    while (" \t\n".includes(this.#cursor.peek())) {
      this.#cursor.take();
    }
    if (this.#cursor.skipComment()) {
      this.#expected = "entry";
      return null;
    }
    const char = this.#cursor.take();
    switch (char) {
      case "/":
        return null;
      case ";":
      case ",":
        this.#expected = "entry";
        return null;
      case "}":
        this.#leaveBlock();
        return null;
      default:
        return this.#cursor.fail(
          `Expected a block-level to end with a '}', but got '${formatCharacter(char)}' instead.`,
        );
    }
  }

  #include(): Token {
    this.#cursor.skipWhitespace();
    this.#expected = "after value";
    const char = this.#cursor.peek();
    if (char === '"' || char === "'") {
      this.#cursor.take();
      const quoted = this.#cursor.mark();
      while (this.#cursor.peek() !== char) {
        if (this.#cursor.peek() === nothing) {
          this.#cursor.fail(
            `Unexpected EOF in ${char === '"' ? "double quoted" : "quoted"} include`,
          );
        }
        this.#cursor.take();
      }
      const token = this.#cursor.token("include", this.#cursor.since(quoted), quoted);
      this.#cursor.take();
      return token;
    }
    this.#refuseAsInclude(char);
    const start = this.#cursor.mark();
    this.#cursor.takeMatch(includedFile);
    const token = this.#cursor.token("include", this.#cursor.since(start), start);
    if (this.#cursor.peek() === "'") {
      this.#cursor.take();
    }
    return token;
  }

  #refuseAsInclude(char: string): void {
    const found =
      isDigit(char) || char === "-"
        ? "start of a number"
        : {
            "[": "start of an array",
            "{": "start of a map",
            "(": "start of a block",
            "\\": "escape sequence",
            "\n": "new line",
          }[char];
    if (found !== undefined) {
      this.#cursor.take();
      this.#cursor.fail(`Expected include value but found ${found}`);
    }
  }
}

function isSeparator(char: string): boolean {
  return char === "=" || char === ":";
}

function startOf(kind: TokenKind): Token {
  return { kind, text: "", start: 0, end: 0, isCommented: false };
}

/**
 * Decodes the JSON escapes in a key. A key with any other backslash sequence is kept as written.
 */
function keyOfJson(written: string): string {
  try {
    const key: unknown = JSON.parse(`"${written}"`);
    return typeof key === "string" ? key : written;
  } catch {
    return written;
  }
}
