// Reads consecutive fields of a nats-server file: varints in Go's format, little-endian integers
// and byte ranges. Every method throws the error that `malformed` creates if the bytes end too
// early or a number is out of range.

import { fromZigzag, readVarint } from "../../formats/wide-varint.ts";

const maxVarintBytes = 10;

export class FieldReader {
  readonly malformed: () => Error;
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array, malformed: () => Error) {
    this.#bytes = bytes;
    this.malformed = malformed;
  }

  /** The next byte, which is not consumed. It is undefined at the end. */
  get next(): number | undefined {
    return this.#bytes[this.#at];
  }

  /** An unsigned varint below 2^53. */
  number(): number {
    let value = 0;
    for (let count = 0, scale = 1; count < maxVarintBytes; count++, scale *= 128) {
      const byte = this.byte();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) {
        return this.exact(value);
      }
    }
    throw this.malformed();
  }

  /** An unsigned varint of 64 bits. */
  wide(): bigint {
    const read = readVarint(this.#bytes, this.#at);
    if (typeof read === "string") {
      throw this.malformed();
    }
    this.#at = read.end;
    return read.value;
  }

  signed(): bigint {
    return fromZigzag(this.wide());
  }

  byte(): number {
    this.skip(1);
    return this.#bytes[this.#at - 1] ?? 0;
  }

  /** An unsigned integer of `length` bytes, below 2^53. */
  fixed(length: number): number {
    return this.exact(this.take(length).reduceRight((value, byte) => value * 256 + byte, 0));
  }

  int64(): bigint {
    const bytes = this.take(8);
    return new DataView(bytes.buffer, bytes.byteOffset).getBigInt64(0, true);
  }

  take(length: number): Uint8Array {
    this.skip(length);
    return this.#bytes.subarray(this.#at - length, this.#at);
  }

  rest(): Uint8Array {
    return this.take(this.#bytes.length - this.#at);
  }

  skip(length: number): void {
    if (length > this.#bytes.length - this.#at) {
      throw this.malformed();
    }
    this.#at += length;
  }

  /**
   * From 2^53 on, adding one to a sequence changes nothing, and a loop over sequences would never
   * end.
   */
  exact(value: number): number {
    if (!Number.isSafeInteger(value)) {
      throw this.malformed();
    }
    return value;
  }
}
