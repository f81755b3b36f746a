// Writes JSON incrementally as UTF-8 into a growing buffer.

const encoder: TextEncoder = new TextEncoder();
const firstSize = 4096;
const quoteSign = 0x22;
const longestEscape = 6;
/** Classifies ASCII characters in a string: 1 is copied, 2 is escaped for HTML safety, 0 needs the general escaping path. */
const forms: Uint8Array = Uint8Array.from({ length: 128 }, (_, code) => {
  const char = String.fromCharCode(code);
  if ("<>&".includes(char)) {
    return 2;
  }
  return code < 0x20 || char === '"' || char === "\\" ? 0 : 1;
});

const forHtml: Readonly<Record<number, readonly number[]>> = Object.fromEntries(
  [..."<>&"].map((char) => [char.charCodeAt(0), [...encoder.encode(escapeOf(char.charCodeAt(0)))]]),
);

export class JsonBytes {
  #bytes: Uint8Array = new Uint8Array(firstSize);
  #length = 0;

  bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  /** Appends ASCII text, such as punctuation or a number, without escaping. */
  raw(text: string): void {
    this.#reserve(text.length);
    for (let index = 0; index < text.length; index++) {
      this.#bytes[this.#length++] = text.charCodeAt(index);
    }
  }

  text(text: string): void {
    this.#reserve(text.length * longestEscape + 2);
    const bytes = this.#bytes;
    let at = this.#length;
    bytes[at++] = quoteSign;
    for (let index = 0; index < text.length; index++) {
      const code = text.charCodeAt(index);
      const form = code < 128 ? forms[code] : 0;
      if (form === 1) {
        bytes[at++] = code;
      } else if (form === 2) {
        for (const byte of forHtml[code] ?? []) {
          bytes[at++] = byte;
        }
      } else {
        this.#append(encoder.encode(escaped(text)));
        return;
      }
    }
    bytes[at++] = quoteSign;
    this.#length = at;
  }

  #append(piece: Uint8Array): void {
    this.#reserve(piece.length);
    this.#bytes.set(piece, this.#length);
    this.#length += piece.length;
  }

  #reserve(count: number): void {
    const needed = this.#length + count;
    if (needed > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(needed, this.#bytes.length * 2));
      grown.set(this.#bytes.subarray(0, this.#length));
      this.#bytes = grown;
    }
  }
}

function escaped(text: string): string {
  return JSON.stringify(text.toWellFormed()).replace(/[<>&\u2028\u2029]/g, (char) =>
    escapeOf(char.charCodeAt(0)),
  );
}

function escapeOf(code: number): string {
  return `\\u${code.toString(16).padStart(4, "0")}`;
}
