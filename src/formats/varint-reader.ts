// Decodes the output of formats/varint-writer.ts. Malformed input sets `isBroken` and never throws.

import type { BufferPool } from "../base/buffer-pool.ts";
import { isTextAt, textAt } from "../base/text.ts";
import { wholeNumber } from "../base/whole-number.ts";

/** A number up to 2^53 needs at most eight 7-bit groups. */
const longestNumber = 8;

export class VarintReader {
  #bytes: Uint8Array;
  #at = 0;
  /**
   * Set when the input is truncated or contains an invalid number. Numbers read after that are 0.
   */
  isBroken = false;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  /** Starts again with other input. */
  open(bytes: Uint8Array): void {
    this.#bytes = bytes;
    this.#at = 0;
    this.isBroken = false;
  }

  get offset(): number {
    return this.#at;
  }

  get isAtEnd(): boolean {
    return this.isBroken || this.#at >= this.#bytes.length;
  }

  get bytesLeft(): number {
    return this.#bytes.length - this.#at;
  }

  byte(): number {
    const value = this.#bytes[this.#at];
    if (value === undefined) {
      this.isBroken = true;
      return 0;
    }
    this.#at++;
    return value;
  }

  /**
   * Reads a length, an offset or a count, which must be below 2^31. `number` also reads timestamps,
   * so its compiled code returns floating-point values, and a DataView access at such an offset is
   * deoptimized every time.
   */
  size(): number {
    const bytes = this.#bytes;
    const at = this.#at;
    // Most sizes have one or two bytes.
    if (at + 1 < bytes.length && !this.isBroken) {
      const low = bytes[at] ?? 0;
      const high = low < 0x80 ? 0 : (bytes[at + 1] ?? 0);
      if (high < 0x80) {
        this.#at = at + 1 + (low >> 7);
        return (low & 0x7f) | (high << 7);
      }
    }
    const value = this.number();
    const size = value | 0;
    this.isBroken ||= size !== value;
    return this.isBroken ? 0 : size;
  }

  number(): number {
    const first = this.byte();
    if (first < 0x80) {
      return this.isBroken ? 0 : first;
    }
    let value = first & 0x7f;
    let weight = 0x80;
    for (let position = 1; position < longestNumber; position++) {
      const next = this.byte();
      value += (next & 0x7f) * weight;
      if (next < 0x80) {
        return this.#checked(value);
      }
      weight *= 0x80;
    }
    this.isBroken = true;
    return 0;
  }

  signed(): number {
    const first = this.byte();
    const magnitude = ((first & 0x7f) >> 1) + (first < 0x80 ? 0 : this.number() * 0x40);
    return this.#checked((first & 1) === 0 ? magnitude : -magnitude - 1);
  }

  /** Reads a length-prefixed byte range and returns a view of it, without copying. */
  range(): Uint8Array {
    const start = this.skip(this.size());
    return this.#bytes.subarray(start, this.#at);
  }

  /** Like `range`, but returns a copy. */
  copy(pool?: BufferPool): Uint8Array {
    const start = this.skip(this.size());
    return pool?.copy(this.#bytes, start, this.#at) ?? this.#bytes.slice(start, this.#at);
  }

  /** Skips `length` bytes, or none if fewer are left, and returns the offset of the first. */
  skip(length: number): number {
    const start = this.#at;
    if (length > this.#bytes.length - start) {
      this.isBroken = true;
    } else {
      this.#at += length | 0;
    }
    return start;
  }

  /**
   * Skips up to `max` copies of the input that was read from `start` on, and returns their number.
   */
  skipRepeats(start: number, max: number): number {
    const bytes = this.#bytes;
    const length = this.#at - start;
    const end = Math.min(bytes.length, this.#at + length * max) | 0;
    let at = this.#at;
    while (at < end && bytes[at] === bytes[at - length]) {
      at++;
    }
    const copies = ((at - this.#at) / length) | 0;
    this.#at += copies * length;
    return copies;
  }

  /** Returns `likely`, and creates no string, if that is the text. */
  text(likely = ""): string {
    const size = this.size();
    if (size === 0) {
      return "";
    }
    const start = this.skip(size);
    const length = this.#at - start;
    const isSame = isTextAt(likely, this.#bytes, start, length);
    return isSame ? likely : textAt(this.#bytes, start, length);
  }

  #checked(value: number): number {
    if (this.isBroken || !Number.isSafeInteger(value)) {
      this.isBroken = true;
      return 0;
    }
    return wholeNumber(value);
  }
}
