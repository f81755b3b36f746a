// Represents a subject or message ID as a range of bytes, so that the publish path needs no string
// for it. The object is reused: it either points into a buffer of its owner or has a copy, and a
// receiver must not keep it beyond the call.

import { textAt, utf8Bytes, writeAscii } from "./text.ts";

const noBytes: Uint8Array = new Uint8Array(0);
const minCapacity = 32;

export class TextBytes {
  bytes: Uint8Array = noBytes;
  start = 0;
  length = 0;
  /**
   * Changes whenever the text may have changed. The result of a lookup can be reused until then.
   */
  version = 0;
  #text: string | null = "";
  #own: Uint8Array = noBytes;

  /** The first use after `point` or `copy` allocates a string. */
  get text(): string {
    this.#text ??= textAt(this.bytes, this.start, this.length);
    return this.#text;
  }

  /** Refers to bytes that must not change while this text is in use. */
  point(bytes: Uint8Array, start: number, length: number): this {
    this.bytes = bytes;
    this.start = start;
    this.length = length;
    this.#text = null;
    this.version++;
    return this;
  }

  copy(bytes: Uint8Array, start: number, length: number): this {
    const own = this.#reserve(length);
    for (let at = 0; at < length; at++) {
      own[at] = bytes[start + at] ?? 0;
    }
    return this.point(own, 0, length);
  }

  set(text: string): this {
    if (text !== this.#text || this.bytes !== this.#own) {
      const own = this.#reserve(text.length);
      if (writeAscii(text, own, 0)) {
        this.point(own, 0, text.length);
      } else {
        const bytes = utf8Bytes(text);
        this.copy(bytes, 0, bytes.length);
      }
      this.#text = text;
    }
    return this;
  }

  equalsAt(bytes: Uint8Array, start: number, length: number): boolean {
    const own = this.bytes;
    const from = this.start;
    // Similar texts usually differ at their end.
    let left = length === this.length ? length : -1;
    while (left > 0 && own[from + left - 1] === bytes[start + left - 1]) {
      left--;
    }
    return left === 0;
  }

  /** `into` must have enough space. */
  writeTo(into: Uint8Array, offset: number): void {
    const { bytes, start, length } = this;
    for (let at = 0; at < length; at++) {
      into[offset + at] = bytes[start + at] ?? 0;
    }
  }

  #reserve(length: number): Uint8Array {
    if (length > this.#own.length) {
      this.#own = new Uint8Array(Math.max(length, this.#own.length * 2, minCapacity));
    }
    return this.#own;
  }
}
