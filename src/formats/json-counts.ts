// Encodes the members of a large JSON object that maps names to counts. A name that needs no escape
// is copied as bytes, because a string for each name would cost more than finding it.

import { textAt, utf8Bytes } from "../base/text.ts";
import { digitsOf, writeDigits } from "./digits.ts";
import { goJson } from "./go-json.ts";

const quote = 0x22;
const comma = 0x2c;
const colon = 0x3a;
/** The space for a member without its name: four punctuation marks and up to 16 digits. */
const maxFrameBytes = 20;

/** 1 for each byte that `goJson` writes as it is, wherever it occurs. */
const plainBytes: Uint8Array = Uint8Array.from({ length: 128 }, (_, byte) =>
  goJson(String.fromCharCode(byte)).length === 3 ? 1 : 0,
);

export class JsonCounts {
  /** Each member begins with a comma. */
  #bytes: Uint8Array = new Uint8Array(512);
  #length = 0;
  #text = "";

  /** Adds nothing and returns false if the name needs an escape, or is not ASCII. */
  addPlain(name: Uint8Array, length: number, count: number): boolean {
    const bytes = this.#reserve(length);
    const start = this.#length + 2;
    for (let at = 0; at < length; at++) {
      const byte = name[at] ?? 0;
      if (byte > 127 || plainBytes[byte] === 0) {
        return false;
      }
      bytes[start + at] = byte;
    }
    bytes[start - 2] = comma;
    bytes[start - 1] = quote;
    bytes[start + length] = quote;
    this.#endMember(start + length + 1, count);
    return true;
  }

  add(name: string, count: number): void {
    const encoded = utf8Bytes(`,${goJson(name)}`);
    this.#reserve(encoded.length).set(encoded, this.#length);
    this.#endMember(this.#length + encoded.length, count);
  }

  /** Decodes the members that were added since the last call, so that `json` takes no time. */
  flush(): void {
    this.#text += textAt(this.#bytes, 0, this.#length);
    this.#length = 0;
  }

  get json(): string {
    this.flush();
    return `{${this.#text.slice(1)}}`;
  }

  #endMember(at: number, count: number): void {
    const digits = digitsOf(count);
    this.#bytes[at] = colon;
    writeDigits(this.#bytes, at + 1, digits, count);
    this.#length = at + 1 + digits;
  }

  #reserve(nameBytes: number): Uint8Array {
    const needed = this.#length + nameBytes + maxFrameBytes;
    if (needed > this.#bytes.length) {
      const longer = new Uint8Array(4 * needed);
      longer.set(this.#bytes);
      this.#bytes = longer;
    }
    return this.#bytes;
  }
}
