// Defines the lexer's tokens. Their lines and columns are computed on demand, because most are
// never needed.

import { countBelow } from "../../base/lists.ts";

export type TokenKind =
  | "key"
  | "string"
  | "boolean"
  | "integer"
  | "float"
  | "date"
  | "null"
  | "variable"
  | "include"
  | "array start"
  | "array end"
  | "map start"
  | "map end"
  | "end";

export interface Token {
  readonly kind: TokenKind;
  readonly text: string;
  readonly start: number;
  readonly end: number;
  /**
   * A comment follows without a space. If the key expects a string, it is then ambiguous where the
   * value ends.
   */
  readonly isCommented: boolean;
}

export interface Position {
  readonly line: number;
  readonly column: number;
}

/** Converts offsets in a text to lines and columns. */
export class SourceLines {
  readonly #text: string;
  /** The offsets of the line breaks, in ascending order. */
  #breaks: readonly number[] | null = null;
  /** The UTF-8 byte offset of each UTF-16 code unit, or null if the text is all ASCII. */
  #byteOffsets: Uint32Array | null | undefined;

  constructor(text: string) {
    this.#text = text;
  }

  /** Returns the 1-based line number of an offset. */
  lineOf(at: number): number {
    return this.#breaksBefore(at) + 1;
  }

  /**
   * As in nats-server, a value's column is found by subtracting its length from the end of its
   * token.
   */
  positionOf({ kind, text, start, end }: Token): Position {
    const lineStart = this.#lineStartOf(start);
    const column =
      kind === "key"
        ? this.#bytesBetween(lineStart, start)
        : this.#bytesBetween(lineStart, end) - byteLength(text);
    return { line: this.lineOf(end), column };
  }

  /** Returns the offset of the preceding line break, or 0 on the first line. */
  #lineStartOf(at: number): number {
    const count = this.#breaksBefore(at);
    return this.#breaks?.[count - 1] ?? 0;
  }

  #bytesBetween(start: number, end: number): number {
    if (this.#byteOffsets === undefined) {
      this.#byteOffsets = byteOffsetsOf(this.#text);
    }
    const offsets = this.#byteOffsets;
    return (offsets?.[end] ?? end) - (offsets?.[start] ?? start);
  }

  #breaksBefore(at: number): number {
    this.#breaks ??= breaksOf(this.#text);
    return countBelow(this.#breaks, at);
  }
}

function breaksOf(text: string): readonly number[] {
  const breaks: number[] = [];
  for (let at = text.indexOf("\n"); at >= 0; at = text.indexOf("\n", at + 1)) {
    breaks.push(at);
  }
  return breaks;
}

/** Returns the length of the text in UTF-8 bytes. */
function byteLength(text: string): number {
  let bytes = text.length;
  for (let index = 0; index < text.length; index++) {
    const code = text.charCodeAt(index);
    if (code >= 0x80) {
      // Each surrogate accounts for two bytes of a four-byte sequence.
      bytes += code < 0x800 || (code >= 0xd800 && code < 0xe000) ? 1 : 2;
    }
  }
  return bytes;
}

function byteOffsetsOf(text: string): Uint32Array | null {
  if (byteLength(text) === text.length) {
    return null;
  }
  const offsets = new Uint32Array(text.length + 1);
  let bytes = 0;
  let unit = 0;
  for (const char of text) {
    offsets.fill(bytes, unit, unit + char.length);
    bytes += byteLength(char);
    unit += char.length;
  }
  offsets[unit] = bytes;
  return offsets;
}
