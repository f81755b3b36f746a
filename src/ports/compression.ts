// Defines the interfaces for compression: gzip and zstd for whole buffers, and S2 for blocks and
// for the chunks of S2 streams.

import type { Allocate } from "../base/bytes.ts";

export interface Compression {
  gzip(bytes: Uint8Array): Uint8Array;
  zstd(bytes: Uint8Array): Uint8Array;
  /** Returns null if the frame cannot be decoded. That is no integrity check. */
  unzstd(frame: Uint8Array): Uint8Array | null;
  readonly s2: S2Codec;
}

/** The type of a data chunk in an S2 stream: 0 is compressed, and 1 is uncompressed. */
export type ChunkKind = 0 | 1;

/** A codec uses no memory until its first use. */
export interface S2Codec {
  /** The maximum length of a chunk's body, which is a checksum followed by the data. */
  readonly maxBodyBytes: number;
  /**
   * Returns the whole chunk for bytes[offset, offset + length), compressed if `compresses` is set
   * and that saves space. The result is only valid until the next call.
   */
  encodeChunk(bytes: Uint8Array, offset: number, length: number, compresses: boolean): Uint8Array;
  /** Decodes the body of a chunk into a new buffer. Returns null if the body is corrupt. */
  decodeChunk(kind: ChunkKind, body: Uint8Array): Uint8Array | null;
  /**
   * Encodes a block of any length. Returns null if that saves too little. The result is only valid
   * until the next call.
   */
  encodeBlock(bytes: Uint8Array): Uint8Array | null;
  /** Returns null if the block is corrupt or decodes to more than `maxBytes`. */
  decodeBlock(block: Uint8Array, maxBytes: number, allocate?: Allocate): Uint8Array | null;
}
