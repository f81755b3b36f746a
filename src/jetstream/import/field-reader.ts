// Reads consecutive fields of a nats-server file: varints in Go's format, little-endian integers and byte ranges. Every method
// throws UnreadableFileError if the bytes end too early or a number is out of range.

import { fromZigzag, readVarint } from "../../formats/wide-varint.ts";
import { UnreadableFileError } from "./import-problem.ts";

const maxVarintBytes = 10;

export class FieldReader {
  readonly #bytes: Uint8Array;
  readonly #name: string;
  #at = 0;

  constructor(bytes: Uint8Array, name: string) {
    this.#bytes = bytes;
    this.#name = name;
  }

  /** An unsigned varint below 2^53. */
  number(): number {
    let value = 0;
    for (let count = 0, scale = 1; count < maxVarintBytes; count++, scale *= 128) {
      const byte = this.byte();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) {
        return this.#exact(value);
      }
    }
    throw this.malformed();
  }

  signed(): bigint {
    const read = readVarint(this.#bytes, this.#at);
    if (typeof read === "string") {
      throw this.malformed();
    }
    this.#at = read.end;
    return fromZigzag(read.value);
  }

  byte(): number {
    this.skip(1);
    return this.#bytes[this.#at - 1] ?? 0;
  }

  /** An unsigned integer of `length` bytes, below 2^53. */
  fixed(length: number): number {
    return this.#exact(this.take(length).reduceRight((value, byte) => value * 256 + byte, 0));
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

  malformed(): UnreadableFileError {
    return new UnreadableFileError(`${this.#name} is malformed`);
  }

  #exact(value: number): number {
    if (!Number.isSafeInteger(value)) {
      throw this.malformed();
    }
    return value;
  }
}
