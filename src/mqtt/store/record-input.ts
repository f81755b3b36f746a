// Reads the values of a MessagePack record one after the other. Decoding all of it into arrays
// first would take most of the time in which a server loads its sessions.

import { decode } from "@msgpack/msgpack";
import { TextCache } from "../../base/text-cache.ts";

/** The first bytes of MessagePack's formats. The "fix" formats contain a value or a length. */
const format = {
  fixMap: 0x80,
  fixArray: 0x90,
  fixString: 0xa0,
  nil: 0xc0,
  false: 0xc2,
  true: 0xc3,
  binary8: 0xc4,
  binary32: 0xc6,
  float32: 0xca,
  unsigned8: 0xcc,
  unsigned64: 0xcf,
  signed64: 0xd3,
  string8: 0xd9,
  string32: 0xdb,
  array16: 0xdc,
  array32: 0xdd,
  negativeFixInteger: 0xe0,
} as const;

/** Queued messages with the same subject also share its string. */
const texts: TextCache = new TextCache();

/** Every method throws if the next value is missing or has another type. */
export class RecordInput {
  readonly #bytes: Uint8Array;
  #at = 0;
  /** The number of unread values in the current array. */
  #left = 1;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  /** Whether the current array has another value. */
  get hasValue(): boolean {
    return this.#left > 0;
  }

  get isAtEnd(): boolean {
    return this.#at === this.#bytes.length;
  }

  /** Continues with the items of an array. The caller passes the result to `leave`. */
  enter(): number {
    const length = this.#arrayLength(this.#begin());
    const outer = this.#left;
    this.#left = this.#checked(length);
    return outer;
  }

  /** Skips the unread items, and continues after the array. */
  leave(outer: number): void {
    while (this.#left > 0) {
      const head = this.#begin();
      const length = this.#arrayLength(head);
      if (length >= 0) {
        this.#left += length;
      } else {
        this.#take(this.#scalarLength(head));
      }
    }
    this.#left = outer;
  }

  /** Reads the next value only if it is null. */
  takeNull(): boolean {
    return this.#bytes[this.#at] === format.nil && this.#begin() === format.nil;
  }

  /** Reads a number, boolean or null. */
  scalar(): unknown {
    const start = this.#at;
    const head = this.#begin();
    if (head < format.fixMap) {
      return head;
    }
    if (head === format.false || head === format.true) {
      return head === format.true;
    }
    if (head >= format.unsigned8 && head <= format.unsigned64) {
      return this.#unsigned(1 << (head - format.unsigned8));
    }
    this.#take(this.#scalarLength(head));
    return decode(this.#bytes.subarray(start, this.#at));
  }

  /** `convert` is applied only to text that is not ASCII. */
  string(convert?: (text: string) => string): string {
    const bytes = this.#bytes;
    const start = this.#at;
    const length = this.#checked(this.#stringLength(this.#begin()));
    if (length === 0) {
      return "";
    }
    const first = this.#take(length);
    let all = 0;
    for (let at = first; at < first + length; at++) {
      all |= bytes[at] ?? 0;
    }
    if (all <= 0x7f) {
      return texts.at(bytes, first, length);
    }
    // The encoder has its own form for lone surrogates.
    const text = String(decode(bytes.subarray(start, this.#at)));
    return convert === undefined ? text : convert(text);
  }

  /** Returns a copy, so that keeping it does not keep the whole input. */
  binary(): Uint8Array {
    const first = this.#take(this.#checked(this.#binaryLength(this.#begin())));
    return this.#bytes.slice(first, this.#at);
  }

  /** Returns the first byte of the next value. */
  #begin(): number {
    this.#left = this.#checked(this.#left - 1);
    return this.#bytes[this.#take(1)] ?? 0;
  }

  /** Advances by this many bytes, and returns their offset. */
  #take(length: number): number {
    const first = this.#at;
    if (length > this.#bytes.length - first) {
      throw new RangeError("the record is truncated");
    }
    // The conversion keeps the offset an integer for the compiler.
    this.#at = (first + length) | 0;
    return first;
  }

  #checked(count: number): number {
    if (count < 0) {
      throw new TypeError("a field is missing or has the wrong type");
    }
    return count;
  }

  #unsigned(width: number): number {
    let value = 0;
    for (let at = this.#take(width); at < this.#at; at++) {
      value = value * 256 + (this.#bytes[at] ?? 0);
    }
    return value;
  }

  // --- The lengths that follow from a value's first byte. They are -1 for another type.

  #arrayLength(head: number): number {
    if (head >= format.fixArray && head < format.fixString) {
      return head - format.fixArray;
    }
    return head === format.array16 || head === format.array32
      ? this.#unsigned(2 << (head - format.array16))
      : -1;
  }

  #stringLength(head: number): number {
    if (head >= format.fixString && head < format.nil) {
      return head - format.fixString;
    }
    return head >= format.string8 && head <= format.string32
      ? this.#unsigned(1 << (head - format.string8))
      : -1;
  }

  #binaryLength(head: number): number {
    return head >= format.binary8 && head <= format.binary32
      ? this.#unsigned(1 << (head - format.binary8))
      : -1;
  }

  /** Throws for an array, and for maps and extensions, which no record has. */
  #scalarLength(head: number): number {
    if (head >= format.float32 && head <= format.signed64) {
      // In these formats, the last two bits are the logarithm of the width.
      return 1 << (head & 3);
    }
    const isWhole =
      head < format.fixMap ||
      head >= format.negativeFixInteger ||
      head === format.nil ||
      head === format.false ||
      head === format.true;
    return isWhole
      ? 0
      : this.#checked(Math.max(this.#stringLength(head), this.#binaryLength(head)));
  }
}
