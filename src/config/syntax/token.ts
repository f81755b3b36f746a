// What the lexer cuts from a text. Where a token stands is worked out when somebody asks: most are never asked.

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
  /** A comment begins without a blank, so where the value ends is known only if it is no text. */
  readonly isCommented: boolean;
}

export interface Position {
  readonly line: number;
  readonly column: number;
}

/** Where things stand in a text. */
export class SourceLines {
  readonly #text: string;
  /** Where line breaks stand, in order. */
  #breaks: readonly number[] | null = null;
  /** Of every UTF-16 unit, how many UTF-8 bytes stand before it; null when all are ASCII. */
  #byteOffsets: Uint32Array | null | undefined;

  constructor(text: string) {
    this.#text = text;
  }

  /** From 1. */
  lineOf(at: number): number {
    return this.#breaksBefore(at) + 1;
  }

  /** The column is that of the reference: counted back from the end of the token by the length of its value. */
  positionOf({ kind, text, start, end }: Token): Position {
    const lineStart = this.#lineStartOf(start);
    const column =
      kind === "key"
        ? this.#bytesBetween(lineStart, start)
        : this.#bytesBetween(lineStart, end) - byteLength(text);
    return { line: this.lineOf(end), column };
  }

  /** The line break before it; 0 on the first line. */
  #lineStartOf(at: number): number {
    const count = this.#breaksBefore(at);
    return this.#breaks?.[count - 1] ?? 0;
  }

  #bytesBetween(start: number, end: number): number {
    this.#byteOffsets ??= byteOffsetsOf(this.#text);
    const offsets = this.#byteOffsets;
    return (offsets?.[end] ?? end) - (offsets?.[start] ?? start);
  }

  #breaksBefore(at: number): number {
    this.#breaks ??= breaksOf(this.#text);
    let low = 0;
    let high = this.#breaks.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#breaks[middle] ?? 0) < at) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }
}

function breaksOf(text: string): readonly number[] {
  const breaks: number[] = [];
  for (let at = text.indexOf("\n"); at >= 0; at = text.indexOf("\n", at + 1)) {
    breaks.push(at);
  }
  return breaks;
}

/** In UTF-8, of a whole text or of one code point. */
function byteLength(text: string): number {
  let bytes = text.length;
  for (let index = 0; index < text.length; index++) {
    const code = text.charCodeAt(index);
    if (code >= 0x80) {
      // A surrogate is half of four bytes.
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
