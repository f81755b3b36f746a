// Implements the S2 and Snappy stream format: an identifier followed by checksummed chunks. The
// reader and writer work incrementally and perform no I/O.

import { concatBytes, copyBytes, utf8Text } from "../base/bytes.ts";
import { utf8Bytes } from "../base/text.ts";
import { decodeS2, S2Encoder, S2Error } from "./s2-block.ts";

export const chunkKind = { compressed: 0x00, plain: 0x01 } as const;

export type ChunkKind = (typeof chunkKind)[keyof typeof chunkKind];

/** Decodes the body of a data chunk, which is a checksum followed by the data. */
export interface ChunkDecoder {
  readonly maxBodyBytes: number;
  /** Returns null if the body is corrupt. */
  open(kind: ChunkKind, body: Uint8Array): Uint8Array | null;
}

/** Encodes data chunks. */
export interface ChunkEncoder {
  /**
   * Returns the whole chunk for bytes[offset, offset + length), which is valid until the next call.
   */
  make(bytes: Uint8Array, offset: number, length: number, compresses: boolean): Uint8Array;
}

const identifierChunk = 0xff;
/** Unknown chunk types from this value on may be skipped. */
const firstSkippable = 0x80;
const headerBytes = 4;
const checksumBytes = 4;
/** The size of the blocks that are written. The encoders find no matches at a greater distance. */
const writtenBlock = 65_536;
/** The maximum block size of S2. */
const longestBlock = 4 << 20;
const longestChunk = longestBlock + (longestBlock >>> 3) + 64;
const maskDelta = 0xa282ead8;
/** The chunk that begins an S2 stream. */
export const s2Identifier: Uint8Array = Uint8Array.of(
  identifierChunk,
  6,
  0,
  0,
  ...utf8Bytes("S2sTwO"),
);

const crcPolynomial = 0x82f63b78;
/** The CRC tables are built on first use, because most servers never need them. */
let tables: readonly Uint32Array[] | null = null;

const identifiers: ReadonlySet<string> = new Set(["S2sTwO", "sNaPpY"]);
const identifierBytes = 6;
const notS2 = "the stream is neither S2 nor snappy";

const nothing: Uint8Array = new Uint8Array(0);

export class S2StreamWriter {
  readonly #emit: (bytes: Uint8Array) => void;
  readonly #chunks: ChunkEncoder;
  readonly #block: Uint8Array = new Uint8Array(writtenBlock);
  #filled = 0;
  #hasBegun = false;

  /** The bytes passed to `emit` are valid only during the call. */
  constructor(emit: (bytes: Uint8Array) => void, chunks: ChunkEncoder = new PortableChunks()) {
    this.#emit = emit;
    this.#chunks = chunks;
  }

  write(bytes: Uint8Array, start = 0, end: number = bytes.length): void {
    for (let at = start; at < end; ) {
      const count = Math.min(end - at, writtenBlock - this.#filled);
      copyBytes(bytes, at, at + count, this.#block, this.#filled);
      this.#filled += count;
      at += count;
      if (this.#filled === writtenBlock) {
        this.flush();
      }
    }
  }

  /**
   * Writes the buffered data. The first call also writes the identifier, so that even an empty
   * stream has one.
   */
  flush(): void {
    if (!this.#hasBegun) {
      this.#hasBegun = true;
      this.#emit(s2Identifier);
    }
    if (this.#filled > 0) {
      this.#emit(this.#chunks.make(this.#block, 0, this.#filled, true));
      this.#filled = 0;
    }
  }
}

/** Encodes chunks without the WASM module. */
class PortableChunks implements ChunkEncoder {
  readonly #encoder: S2Encoder = new S2Encoder();

  make(bytes: Uint8Array, offset: number, length: number, compresses: boolean): Uint8Array {
    const plain = bytes.subarray(offset, offset + length);
    const encoded = compresses ? this.#encoder.encode(plain) : plain;
    const isSmaller = encoded.length < length - (length >>> 5);
    const content = isSmaller ? encoded : plain;
    const header = new Uint8Array(headerBytes + checksumBytes);
    const view = new DataView(header.buffer);
    view.setUint32(0, (content.length + checksumBytes) << 8, true);
    header[0] = isSmaller ? chunkKind.compressed : chunkKind.plain;
    view.setUint32(headerBytes, masked(crc32c(plain)), true);
    return concatBytes([header, content]);
  }
}

/**
 * Decodes an S2 stream incrementally: it accepts stream identifiers at any position, returns chunks
 * as they become complete, and ignores skippable chunks. A corrupt stream yields no further output.
 */
export class S2ChunkReader {
  readonly #chunks: ChunkDecoder;
  /** Input that has not been parsed yet. */
  #rest: Uint8Array = nothing;
  /** The remaining bytes of a chunk that is being skipped. */
  #skips = 0;
  /** The body of a partly received chunk, of which `#filled` bytes have arrived. */
  #body: Uint8Array | null = null;
  #filled = 0;
  #kind = 0;
  #isIdentified = false;
  #damage = "";

  constructor(chunks: ChunkDecoder) {
    this.#chunks = chunks;
  }

  get isDamaged(): boolean {
    return this.#damage !== "";
  }

  /** Describes what is wrong with a corrupt stream. */
  get damage(): string {
    return this.#damage;
  }

  /** After `next` has returned null: whether the input so far ends within a chunk. */
  get isInChunk(): boolean {
    return this.#body !== null || this.#skips > 0 || this.#rest.length > 0;
  }

  /** Retains `bytes` until `next` has returned null. */
  push(bytes: Uint8Array): void {
    this.#rest = this.#rest.length === 0 ? bytes : concatBytes([this.#rest, bytes]);
  }

  /**
   * Returns the next chunk's data, as the decoder returns it. Null if more input is needed or the
   * stream is corrupt.
   */
  next(): Uint8Array | null {
    while (!this.isDamaged) {
      const body = this.#nextBody();
      if (body === null) {
        return null;
      }
      const plain = this.#read(body);
      if (plain === null) {
        this.#fail(this.#kind === identifierChunk ? notS2 : "chunk checksum mismatch");
      } else if (plain.length > 0) {
        return plain;
      }
    }
    return null;
  }

  #fail(damage: string): null {
    this.#damage = damage;
    this.#rest = nothing;
    this.#body = null;
    return null;
  }

  #take(count: number): Uint8Array {
    const taken = this.#rest.subarray(0, count);
    this.#rest = this.#rest.length > count ? this.#rest.subarray(count) : nothing;
    return taken;
  }

  /** Returns the body of the next chunk that is not skippable. */
  #nextBody(): Uint8Array | null {
    while (this.#body === null) {
      this.#skips -= this.#take(this.#skips).length;
      if (this.#rest.length < headerBytes) {
        // The caller may now reuse its buffer.
        this.#rest = this.#rest.length === 0 ? nothing : Uint8Array.from(this.#rest);
        return null;
      }
      const [kind = 0, low = 0, middle = 0, high = 0] = this.#take(headerBytes);
      const length = low | (middle << 8) | (high << 16);
      const error = this.#headerError(kind, length);
      if (error !== null) {
        return this.#fail(error);
      }
      if (kind >= firstSkippable && kind !== identifierChunk) {
        this.#skips = length;
        continue;
      }
      this.#kind = kind;
      if (this.#rest.length >= length) {
        return this.#take(length);
      }
      this.#body = new Uint8Array(length);
      this.#filled = 0;
    }
    return this.#fillBody(this.#body);
  }

  #fillBody(body: Uint8Array): Uint8Array | null {
    const part = this.#take(body.length - this.#filled);
    body.set(part, this.#filled);
    this.#filled += part.length;
    if (this.#filled < body.length) {
      return null;
    }
    this.#body = null;
    return body;
  }

  /** A stream must start with an identifier, and each chunk type has a length limit. */
  #headerError(kind: number, length: number): string | null {
    if (kind === identifierChunk) {
      return length === identifierBytes ? null : notS2;
    }
    if (!this.#isIdentified) {
      return "the stream does not begin with its identifier";
    }
    if (kind !== chunkKind.compressed && kind !== chunkKind.plain) {
      return kind < firstSkippable ? `a chunk of type ${kind} cannot be skipped` : null;
    }
    return length > this.#chunks.maxBodyBytes
      ? `a chunk of ${length} bytes exceeds the maximum chunk size`
      : null;
  }

  /** Returns null if the chunk is corrupt. */
  #read(body: Uint8Array): Uint8Array | null {
    if (this.#kind === identifierChunk) {
      this.#isIdentified = identifiers.has(utf8Text(body));
      return this.#isIdentified ? nothing : null;
    }
    const isPlain = this.#kind === chunkKind.plain;
    return this.#chunks.open(isPlain ? chunkKind.plain : chunkKind.compressed, body);
  }
}

/** Decodes a stream from a file or a backup, without the WASM module. */
export class S2StreamReader {
  readonly #emit: (bytes: Uint8Array) => void;
  readonly #reader: S2ChunkReader = new S2ChunkReader({
    maxBodyBytes: longestChunk,
    open: openChunk,
  });

  constructor(emit: (bytes: Uint8Array) => void) {
    this.#emit = emit;
  }

  /**
   * Emits every chunk that these bytes complete. Throws S2Error, after which the reader must not be
   * used.
   */
  write(bytes: Uint8Array): void {
    const reader = this.#reader;
    reader.push(bytes);
    for (let plain = reader.next(); plain !== null; plain = reader.next()) {
      this.#emit(plain);
    }
    if (reader.isDamaged) {
      throw new S2Error(reader.damage);
    }
  }

  /** Throws S2Error when the stream ends within a chunk. */
  end(): void {
    if (this.#reader.isInChunk) {
      throw new S2Error("the stream ends within a chunk");
    }
  }
}

/** Returns null if the checksum does not match. Throws S2Error for other damage. */
function openChunk(kind: ChunkKind, body: Uint8Array): Uint8Array | null {
  if (body.length < checksumBytes) {
    throw new S2Error("a chunk is shorter than its checksum");
  }
  const rest = body.subarray(checksumBytes);
  const plain = kind === chunkKind.compressed ? decodeS2(rest, longestBlock) : rest;
  const expected = new DataView(body.buffer, body.byteOffset).getUint32(0, true);
  return masked(crc32c(plain)) === expected ? plain : null;
}

/** Masks a checksum as the format requires, because a CRC of data that contains CRCs is weak. */
function masked(sum: number): number {
  return (((sum >>> 15) | (sum << 17)) + maskDelta) >>> 0;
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

/**
 * Builds the slicing-by-4 tables: table n contains the effect of a byte that is followed by n more
 * bytes.
 */
function makeTables(): readonly Uint32Array[] {
  const first = Uint32Array.from({ length: 256 }, (_, byte) => {
    let sum = byte;
    for (let bit = 0; bit < 8; bit++) {
      sum = (sum & 1) === 1 ? (sum >>> 1) ^ crcPolynomial : sum >>> 1;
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
