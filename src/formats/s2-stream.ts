// Implements the S2 and Snappy stream format: an identifier followed by checksummed chunks. The reader and writer work
// incrementally and perform no I/O.

import { decodeS2, S2Encoder, S2Error } from "./s2-block.ts";

const identifierChunk = 0xff;
const compressedChunk = 0x00;
const plainChunk = 0x01;
/** Unknown chunk types from this value on may be skipped. */
const firstSkippable = 0x80;
const headerBytes = 4;
const checksumBytes = 4;
/** The size of the blocks that are written, which is the maximum that Snappy readers accept. */
const writtenBlock = 65_536;
/** The maximum block size of S2. */
const longestBlock = 4 << 20;
const longestChunk = longestBlock + (longestBlock >>> 3) + 64;
const maskDelta = 0xa282ead8;
const encoder: TextEncoder = new TextEncoder();
const snappyIdentifier: Uint8Array = encoder.encode("sNaPpY");
const s2Identifier: Uint8Array = encoder.encode("S2sTwO");

const polynomial = 0x82f63b78;
/** Built on first use, because most servers never need them. */
let tables: readonly Uint32Array[] | null = null;

export class S2StreamWriter {
  readonly #emit: (bytes: Uint8Array) => void;
  readonly #encoder: S2Encoder = new S2Encoder();
  readonly #block: Uint8Array = new Uint8Array(writtenBlock);
  #filled = 0;
  #hasBegun = false;

  /** The bytes passed to `emit` are valid only during the call. */
  constructor(emit: (bytes: Uint8Array) => void) {
    this.#emit = emit;
  }

  write(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length; ) {
      const count = Math.min(bytes.length - at, writtenBlock - this.#filled);
      this.#block.set(bytes.subarray(at, at + count), this.#filled);
      this.#filled += count;
      at += count;
      if (this.#filled === writtenBlock) {
        this.flush();
      }
    }
  }

  /** Writes the buffered data. The first call also writes the identifier, so that even an empty stream has one. */
  flush(): void {
    if (!this.#hasBegun) {
      this.#hasBegun = true;
      this.#emit(Uint8Array.of(identifierChunk, 6, 0, 0));
      this.#emit(snappyIdentifier);
    }
    if (this.#filled > 0) {
      const plain = this.#block.subarray(0, this.#filled);
      const encoded = this.#encoder.encode(plain);
      const isSmaller = encoded.length < plain.length - (plain.length >>> 5);
      this.#writeChunk(
        isSmaller ? compressedChunk : plainChunk,
        plain,
        isSmaller ? encoded : plain,
      );
      this.#filled = 0;
    }
  }

  #writeChunk(kind: number, plain: Uint8Array, content: Uint8Array): void {
    const length = content.length + checksumBytes;
    const header = new Uint8Array(headerBytes + checksumBytes);
    const view = new DataView(header.buffer);
    view.setUint32(0, length << 8, true);
    header[0] = kind;
    view.setUint32(headerBytes, masked(crc32c(plain)), true);
    this.#emit(header);
    this.#emit(content);
  }
}

export class S2StreamReader {
  readonly #emit: (bytes: Uint8Array) => void;
  #waiting: Uint8Array = new Uint8Array(0);
  #hasBegun = false;

  constructor(emit: (bytes: Uint8Array) => void) {
    this.#emit = emit;
  }

  /** Emits every chunk that these bytes complete. Throws S2Error, after which the reader must not be used. */
  write(bytes: Uint8Array): void {
    const joined = this.#waiting.length === 0 ? bytes : joinedOf(this.#waiting, bytes);
    let at = 0;
    while (at + headerBytes <= joined.length) {
      const length = littleAt(joined, at + 1);
      if (length > longestChunk) {
        throw new S2Error(`a chunk of ${length} bytes exceeds the maximum chunk size`);
      }
      const end = at + headerBytes + length;
      if (end > joined.length) {
        break;
      }
      this.#chunk(joined[at] ?? 0, joined.subarray(at + headerBytes, end));
      at = end;
    }
    this.#waiting = joined.slice(at);
  }

  /** Throws S2Error when the stream ends within a chunk. */
  end(): void {
    if (this.#waiting.length > 0) {
      throw new S2Error("the stream ends within a chunk");
    }
  }

  #chunk(kind: number, content: Uint8Array): void {
    if (kind === identifierChunk) {
      if (!isSame(content, snappyIdentifier) && !isSame(content, s2Identifier)) {
        throw new S2Error("the stream is neither S2 nor snappy");
      }
      this.#hasBegun = true;
      return;
    }
    if (!this.#hasBegun) {
      throw new S2Error("the stream does not begin with its identifier");
    }
    if (kind === compressedChunk || kind === plainChunk) {
      this.#data(kind, content);
    } else if (kind < firstSkippable) {
      throw new S2Error(`a chunk of type ${kind} cannot be skipped`);
    }
  }

  #data(kind: number, content: Uint8Array): void {
    if (content.length < checksumBytes) {
      throw new S2Error("a chunk is shorter than its checksum");
    }
    const rest = content.subarray(checksumBytes);
    const plain = kind === compressedChunk ? decodeS2(rest, longestBlock) : rest;
    const expected = new DataView(content.buffer, content.byteOffset).getUint32(0, true);
    if (masked(crc32c(plain)) !== expected) {
      throw new S2Error("chunk checksum mismatch");
    }
    this.#emit(plain);
  }
}

/** Masks a checksum as the format requires, because a CRC of data that contains CRCs is weak. */
function masked(sum: number): number {
  return (((sum >>> 15) | (sum << 17)) + maskDelta) >>> 0;
}

function littleAt(bytes: Uint8Array, at: number): number {
  return (bytes[at] ?? 0) | ((bytes[at + 1] ?? 0) << 8) | ((bytes[at + 2] ?? 0) << 16);
}

function isSame(one: Uint8Array, other: Uint8Array): boolean {
  return one.length === other.length && one.every((byte, index) => byte === other[index]);
}

function joinedOf(one: Uint8Array, other: Uint8Array): Uint8Array {
  const joined = new Uint8Array(one.length + other.length);
  joined.set(one);
  joined.set(other, one.length);
  return joined;
}

/** Computes CRC-32C (Castagnoli), the checksum used in S2 stream chunks. */
export function crc32c(bytes: Uint8Array): number {
  tables ??= makeTables();
  const [zero, one, two, three] = tables;
  let sum = 0xffff_ffff;
  let at = 0;
  if (zero === undefined || one === undefined || two === undefined || three === undefined) {
    return 0;
  }
  for (; at + 4 <= bytes.length; at += 4) {
    sum ^=
      (bytes[at] ?? 0) |
      ((bytes[at + 1] ?? 0) << 8) |
      ((bytes[at + 2] ?? 0) << 16) |
      ((bytes[at + 3] ?? 0) << 24);
    sum =
      (three[sum & 255] ?? 0) ^
      (two[(sum >>> 8) & 255] ?? 0) ^
      (one[(sum >>> 16) & 255] ?? 0) ^
      (zero[sum >>> 24] ?? 0);
  }
  for (; at < bytes.length; at++) {
    sum = (zero[(sum ^ (bytes[at] ?? 0)) & 255] ?? 0) ^ (sum >>> 8);
  }
  return ~sum >>> 0;
}

/** Builds the slicing-by-4 tables: table n holds the effect of a byte that is followed by n more bytes. */
function makeTables(): readonly Uint32Array[] {
  const first = Uint32Array.from({ length: 256 }, (_, byte) => {
    let sum = byte;
    for (let bit = 0; bit < 8; bit++) {
      sum = (sum & 1) === 1 ? (sum >>> 1) ^ polynomial : sum >>> 1;
    }
    return sum;
  });
  const made = [first];
  for (let level = 1; level < 4; level++) {
    const before = made[level - 1] ?? first;
    made.push(before.map((sum) => (sum >>> 8) ^ (first[sum & 255] ?? 0)));
  }
  return made;
}
