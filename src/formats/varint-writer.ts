// Encodes integers up to 2^53 as varints (seven bits per byte, least significant first) into a
// growing buffer.

import type { BufferPool } from "../base/buffer-pool.ts";
import { type CopyBytes, copyBytes } from "../base/bytes.ts";
import { utf8Bytes, writeAscii } from "../base/text.ts";
import type { TextBytes } from "../base/text-bytes.ts";

const firstCapacity = 256;
/** `endRange` pads the length to this many bytes, which fit any 32-bit number. */
const paddedBytes = 5;
/** Up to this length, a loop is faster than calls of `copyWithin`. */
const maxLoopedBytes = 256;
const maxInt32 = 0x7fff_ffff;

const noBytes: Uint8Array = new Uint8Array(0);

export class VarintWriter {
  #bytes: Uint8Array = noBytes;
  #length = 0;
  /**
   * The last result of `bytes`, which is used again while the buffer and the length are the same.
   */
  #output: Uint8Array = noBytes;
  /** Likewise, the last result of `parts` without borrowed arrays. */
  #whole: readonly Uint8Array[] | null = null;
  readonly #copy: CopyBytes;
  readonly #minBorrowedBytes: number;
  /** The arrays that the buffer omits, each with the offset at which it belongs. */
  #borrowed: { readonly at: number; readonly bytes: Uint8Array }[] | null = null;

  /**
   * `range` does not copy a whole array of `minBorrowedBytes` or more. `length` and `bytes` then
   * omit it, and only `parts` is complete.
   */
  constructor(copy: CopyBytes = copyBytes, minBorrowedBytes: number = maxInt32) {
    this.#copy = copy;
    this.#minBorrowedBytes = minBorrowedBytes;
  }

  get hasBorrowed(): boolean {
    return this.#borrowed !== null;
  }

  /**
   * The output as consecutive parts. They are valid until the next write, or until a borrowed array
   * changes.
   */
  get parts(): readonly Uint8Array[] {
    if (this.#borrowed === null) {
      const { bytes } = this;
      this.#whole = this.#whole?.[0] === bytes ? this.#whole : [bytes];
      return this.#whole;
    }
    const parts: Uint8Array[] = [];
    let start = 0;
    for (const { at, bytes } of this.#borrowed) {
      parts.push(this.#bytes.subarray(start, at), bytes);
      start = at;
    }
    parts.push(this.#bytes.subarray(start, this.#length));
    return parts;
  }

  get length(): number {
    return this.#length;
  }

  /** Valid until the next write. */
  get bytes(): Uint8Array {
    if (this.#output.length !== this.#length) {
      this.#output = this.#bytes.subarray(0, this.#length);
    }
    return this.#output;
  }

  /** Returns a copy of `bytes`. */
  copy(pool?: BufferPool): Uint8Array {
    return pool?.copy(this.#bytes, 0, this.#length) ?? this.#bytes.slice(0, this.#length);
  }

  /** Copies `bytes` to an offset of another array. */
  copyTo(into: Uint8Array, offset: number): void {
    this.#copy(this.#bytes, 0, this.#length, into, offset);
  }

  /**
   * Whether the output is in this array, which `moveTo` was given. A writer leaves an array that is
   * too short.
   */
  isIn(buffer: Uint8Array): boolean {
    return this.#bytes === buffer;
  }

  /** Continues in `buffer`, to which the output so far is copied. Returns the former buffer. */
  moveTo(buffer: Uint8Array): Uint8Array {
    const former = this.#bytes;
    buffer.set(former.subarray(0, this.#length));
    this.#bytes = buffer;
    this.#output = noBytes;
    this.#whole = null;
    return former;
  }

  byte(value: number): void {
    this.reserve(1);
    this.#bytes[this.#length] = value;
    this.#length++;
  }

  /** Writes the bytes without their length. */
  append(bytes: Uint8Array): void {
    this.reserve(bytes.length);
    this.#bytes.set(bytes, this.#length);
    this.#length += bytes.length;
  }

  /** Writes `length` bytes that alternate between two values. */
  repeat(even: number, odd: number, length: number): void {
    this.reserve(length);
    const bytes = this.#bytes;
    const start = this.#length;
    for (let offset = 0; offset < length; offset++) {
      bytes[start + offset] = (offset & 1) === 0 ? even : odd;
    }
    this.#length += length;
  }

  /** Appends so many copies of the output from `start` on. */
  repeatFrom(start: number, copies: number): void {
    const end = this.#length + (this.#length - start) * copies;
    this.reserve(end - this.#length);
    const bytes = this.#bytes;
    if (end - start <= maxLoopedBytes) {
      for (let from = start, at = this.#length; at < end; from++, at++) {
        bytes[at] = bytes[from] ?? 0;
      }
      this.#length = end;
    }
    while (this.#length < end) {
      const length = Math.min(this.#length - start, end - this.#length);
      bytes.copyWithin(this.#length, start, start + length);
      this.#length += length;
    }
  }

  /** Writes a non-negative integer. */
  number(value: number): void {
    this.reserve(8);
    let rest = value;
    let at = this.#length;
    const bytes = this.#bytes;
    while (rest > maxInt32) {
      bytes[at++] = (rest & 0x7f) | 0x80;
      rest = Math.floor(rest / 0x80);
    }
    // Shifts are much faster than division.
    let low = rest | 0;
    while (low > 0x7f) {
      bytes[at++] = (low & 0x7f) | 0x80;
      low >>= 7;
    }
    bytes[at] = low;
    this.#length = at + 1;
  }

  /**
   * Writes a signed integer with zigzag encoding. The first byte is written separately, because
   * twice the value may be inexact.
   */
  signed(value: number): void {
    const magnitude = value < 0 ? -value - 1 : value;
    const low = ((magnitude & 0x3f) << 1) | (value < 0 ? 1 : 0);
    this.byte(magnitude > 0x3f ? low | 0x80 : low);
    if (magnitude > 0x3f) {
      this.number(Math.floor(magnitude / 0x40));
    }
  }

  /** Writes the length, followed by bytes[start, start + length). */
  range(bytes: Uint8Array, start: number, length: number): void {
    this.number(length);
    if (length >= this.#minBorrowedBytes && length === bytes.length) {
      this.#borrowed ??= [];
      this.#borrowed.push({ at: this.#length, bytes });
      return;
    }
    this.reserve(length);
    if (start === 0 && length === bytes.length) {
      this.#bytes.set(bytes, this.#length);
    } else {
      this.#copy(bytes, start, start + length, this.#bytes, this.#length);
    }
    this.#length += length;
  }

  /**
   * Starts a range whose length is not known yet. Returns the value to pass to `endRange` after its
   * content is written.
   */
  beginRange(): number {
    this.reserve(paddedBytes);
    this.#length += paddedBytes;
    return this.#length;
  }

  endRange(start: number): void {
    let rest = this.#length - start;
    if (this.#borrowed !== null) {
      for (const { at, bytes } of this.#borrowed) {
        rest += at > start ? bytes.length : 0;
      }
    }
    for (let at = start - paddedBytes; at < start; at++) {
      this.#bytes[at] = (rest & 0x7f) | (at < start - 1 ? 0x80 : 0);
      rest >>>= 7;
    }
  }

  /** Writes the length in bytes, followed by the encoded text. */
  text(text: string): void {
    const start = this.#length;
    this.number(text.length);
    this.reserve(text.length);
    if (writeAscii(text, this.#bytes, this.#length)) {
      this.#length += text.length;
    } else {
      const bytes = utf8Bytes(text);
      this.#length = start;
      this.range(bytes, 0, bytes.length);
    }
  }

  /** Like `text`. */
  textBytes(text: TextBytes): void {
    this.number(text.length);
    this.reserve(text.length);
    text.writeTo(this.#bytes, this.#length);
    this.#length += text.length;
  }

  clear(): void {
    this.#length = 0;
    this.#borrowed = null;
  }

  /** Clears the writer, and releases its buffer if it has grown beyond `max` bytes. */
  trim(max: number): void {
    this.clear();
    if (this.#bytes.length > max) {
      this.#bytes = noBytes;
      this.#output = noBytes;
      this.#whole = null;
    }
  }

  /** Makes space for this many more bytes. */
  reserve(length: number): void {
    const wanted = this.#length + length;
    if (wanted > this.#bytes.length) {
      this.moveTo(new Uint8Array(Math.max(firstCapacity, this.#bytes.length * 2, wanted)));
    }
  }
}
