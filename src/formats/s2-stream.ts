// Implements the S2 and Snappy stream format: an identifier followed by checksummed chunks. The
// reader and writer work incrementally and perform no I/O.

import { type CopyBytes, concatBytes, copyBytes, utf8Text } from "../base/bytes.ts";
import { utf8Bytes } from "../base/text.ts";
import type { ChunkKind, S2Codec } from "../ports/compression.ts";

export const chunkKind: { readonly compressed: ChunkKind; readonly plain: ChunkKind } = {
  compressed: 0x00,
  plain: 0x01,
};

/** Thrown for invalid S2 data. */
export class S2Error extends Error {
  override name = "S2Error";
}

const identifierChunk = 0xff;
/** Unknown chunk types from this value on may be skipped. */
const firstSkippable = 0x80;
const headerBytes = 4;
/** The size of the blocks that are written. The encoder finds no matches at a greater distance. */
const writtenBlock = 65_536;
/** The chunk that begins an S2 stream. */
export const s2Identifier: Uint8Array = Uint8Array.of(
  identifierChunk,
  6,
  0,
  0,
  ...utf8Bytes("S2sTwO"),
);

const identifiers: ReadonlySet<string> = new Set(["S2sTwO", "sNaPpY"]);
const identifierBytes = 6;
const notS2 = "the stream is neither S2 nor snappy";

const nothing: Uint8Array = new Uint8Array(0);

export class S2StreamWriter {
  readonly #emit: (bytes: Uint8Array) => void;
  readonly #s2: S2Codec;
  readonly #copy: CopyBytes;
  readonly #block: Uint8Array = new Uint8Array(writtenBlock);
  #filled = 0;
  #hasBegun = false;

  /** The bytes passed to `emit` are valid only during the call. */
  constructor(emit: (bytes: Uint8Array) => void, s2: S2Codec, copy: CopyBytes = copyBytes) {
    this.#emit = emit;
    this.#s2 = s2;
    this.#copy = copy;
  }

  write(bytes: Uint8Array, start = 0, end: number = bytes.length): void {
    for (let at = start; at < end;) {
      const count = Math.min(end - at, writtenBlock - this.#filled);
      this.#copy(bytes, at, at + count, this.#block, this.#filled);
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
      this.#emit(this.#s2.encodeChunk(this.#block, 0, this.#filled, true));
      this.#filled = 0;
    }
  }
}

/**
 * Decodes an S2 stream incrementally: it accepts stream identifiers at any position, returns chunks
 * as they become complete, and ignores skippable chunks. A corrupt stream yields no further output.
 */
export class S2ChunkReader {
  readonly #s2: S2Codec;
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

  constructor(s2: S2Codec) {
    this.#s2 = s2;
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
        this.#fail(this.#kind === identifierChunk ? notS2 : "a chunk is corrupt");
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
    const taken = this.#rest.length > count ? this.#rest.subarray(0, count) : this.#rest;
    this.#drop(count);
    return taken;
  }

  #drop(count: number): void {
    this.#rest = this.#rest.length > count ? this.#rest.subarray(count) : nothing;
  }

  /** Returns the body of the next chunk that is not skippable. */
  #nextBody(): Uint8Array | null {
    while (this.#body === null) {
      this.#skips -= this.#skips > 0 ? this.#take(this.#skips).length : 0;
      if (this.#rest.length < headerBytes) {
        // The caller may now reuse its buffer.
        this.#rest = this.#rest.length === 0 ? nothing : Uint8Array.from(this.#rest);
        return null;
      }
      const header = this.#rest;
      const kind = header[0] ?? 0;
      const length = littleEndian24(header, 1);
      this.#drop(headerBytes);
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
    return length > this.#s2.maxBodyBytes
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
    return this.#s2.decodeChunk(isPlain ? chunkKind.plain : chunkKind.compressed, body);
  }
}

/** Decodes a stream from a file or a backup. */
export class S2StreamReader {
  readonly #emit: (bytes: Uint8Array) => void;
  readonly #reader: S2ChunkReader;

  constructor(emit: (bytes: Uint8Array) => void, s2: S2Codec) {
    this.#reader = new S2ChunkReader(s2);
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

function littleEndian24(bytes: Uint8Array, at: number): number {
  return (bytes[at] ?? 0) | ((bytes[at + 1] ?? 0) << 8) | ((bytes[at + 2] ?? 0) << 16);
}
