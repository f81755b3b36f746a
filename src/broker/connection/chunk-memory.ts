// Frees the memory of received chunks early. If that were left to the garbage collector, every
// chunk of a busy socket would need fresh pages.

import { freeBuffer } from "../../base/bytes.ts";
import { maxChunkBytes } from "../../wasm/ingress.ts";

/**
 * The bytes of a smaller chunk are on the JavaScript heap, where only the garbage collector can
 * free them.
 */
export const minFreeableBytes = 1024;
/** By default, only chunks that would need several fresh pages are freed. */
const minReleasedBytes = 16 * 1024;

/** For a buffer that was delivered in pieces, the bytes that have been freed so far. */
const freedBytes: WeakMap<ArrayBufferLike, number> = new WeakMap();

/**
 * Frees a chunk that the fabric has copied. The chunk may be empty afterwards. Chunks that are
 * pieces of one buffer are freed together, when this has been called once for each of them.
 */
export function freeChunk(chunk: Uint8Array, minBytes: number = minReleasedBytes): void {
  // Check the length first, because reading `buffer` of a small chunk allocates one. The fabric
  // ingests an oversized chunk in parts and may still refer to the rest.
  const isSmall = chunk.length < minBytes && chunk.byteOffset === 0;
  if (isSmall || chunk.length > maxChunkBytes) {
    return;
  }
  const { buffer } = chunk;
  const freed = (freedBytes.get(buffer) ?? 0) + chunk.length;
  if (freed === buffer.byteLength) {
    freeBuffer(buffer);
  } else {
    freedBytes.set(buffer, freed);
  }
}
