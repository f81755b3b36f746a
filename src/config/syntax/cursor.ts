// Provides the character-level cursor over configuration text that the lexer uses. All line endings
// are normalized to LF.

import { ConfigError } from "../config-error.ts";
import { SourceLines, type Token, type TokenKind } from "./token.ts";

/**
 * The end of the text reads as NUL, and a NUL within the text terminates a token in the same way.
 */
export const nothing = "\0";

const wideSpace = /^\p{White_Space}$/u;
const firstWide = 0x80;
const firstSurrogate = 0xd800;

/** Matches any whitespace, including line breaks. */
const spaces = /[\s\x85]*/y;
const whitespace = /[ \t]*/y;
const comment = /(?:#|\/\/)[^\n\0]*/y;

export class Cursor {
  readonly #text: string;
  readonly lines: SourceLines;
  #at = 0;

  constructor(source: string) {
    this.#text = plainText(source);
    this.lines = new SourceLines(this.#text);
  }

  /** Throws a parse error for the current line. */
  fail(reason: string): never {
    throw new ConfigError(`Parse error on line ${this.lines.lineOf(this.#at)}: '${reason}'`);
  }

  peek(): string {
    const unit = this.#text[this.#at];
    if (unit === undefined) {
      return nothing;
    }
    return unit.charCodeAt(0) < firstSurrogate
      ? unit
      : String.fromCodePoint(this.#text.codePointAt(this.#at) ?? 0);
  }

  /** Returns the UTF-16 code unit at this offset from the cursor. A negative offset looks back. */
  unitAt(distance: number): string {
    return this.#text[this.#at + distance] ?? nothing;
  }

  take(): string {
    const char = this.peek();
    if (this.#at < this.#text.length) {
      this.#at += char.length;
    }
    return char;
  }

  skipSpace(): void {
    this.skip(spaces);
  }

  skipWhitespace(): void {
    this.skip(whitespace);
  }

  /** Whether a sticky pattern matches at the cursor. Nothing is consumed. */
  isAt(pattern: RegExp): boolean {
    pattern.lastIndex = this.#at;
    return pattern.test(this.#text);
  }

  /** Consumes and returns the match of a sticky pattern at the cursor, or "" if there is none. */
  takeMatch(pattern: RegExp): string {
    const start = this.#at;
    this.skip(pattern);
    return this.#text.slice(start, this.#at);
  }

  /**
   * Skips the match of a sticky pattern. A regular expression is fast from its first use; a loop is
   * slow until JIT-compiled.
   */
  skip(pattern: RegExp): void {
    pattern.lastIndex = this.#at;
    if (pattern.test(this.#text)) {
      this.#at = pattern.lastIndex;
    }
  }

  /** Moves back over text that was just consumed. That text must not contain a line break. */
  goBack(units: number): void {
    this.#at -= units;
  }

  /** Skips a comment up to its line break. Returns whether there was one. */
  skipComment(): boolean {
    const char = this.#text[this.#at];
    return (char === "#" || char === "/") && this.takeMatch(comment) !== "";
  }

  mark(): number {
    return this.#at;
  }

  hasMovedSince(start: number): boolean {
    return this.#at > start;
  }

  since(start: number): string {
    return this.#text.slice(start, this.#at);
  }

  token(kind: TokenKind, text: string, start: number, isCommented = false): Token {
    return { kind, text, start, end: this.#at, isCommented };
  }
}

/** Formats a character for an error message. */
export function formatCharacter(char: string): string {
  return char === "\n" ? "\\n" : char;
}

export function isSpace(char: string): boolean {
  const code = char.charCodeAt(0);
  return code < firstWide ? isAsciiSpace(code) : isWideSpace(code);
}

export function isBreak(char: string): boolean {
  return char === "\n";
}

export function isDigit(char: string): boolean {
  return char >= "0" && char <= "9";
}

function isAsciiSpace(code: number): boolean {
  return code === 0x20 || (code >= 9 && code <= 13);
}

function isWideSpace(code: number): boolean {
  return wideSpace.test(String.fromCharCode(code));
}

/** Strips the byte-order mark and converts line endings to LF. */
function plainText(source: string): string {
  const text = source.startsWith("\ufeff") ? source.slice(1) : source;
  return text.includes("\r") ? text.replace(/\r\n?/g, "\n") : text;
}
