// Frees the memory of received chunks early. If that were left to the garbage collector, every chunk of a busy socket would need
// fresh pages.

import { maxChunkBytes } from "../../wasm/ingress.ts";

/** Smaller chunks are cheaper to leave to the garbage collector. */
const minReleasedBytes = 16 * 1024;

/** Frees a chunk that the fabric has copied. The chunk may be empty afterwards. */
export function freeChunk(chunk: Uint8Array): void {
  // Check the length first, because reading `buffer` of a small chunk allocates one. The fabric ingests an oversized chunk in
  // parts and may still refer to the rest.
  if (chunk.length < minReleasedBytes || chunk.length > maxChunkBytes) {
    return;
  }
  const { buffer } = chunk;
  if (buffer instanceof ArrayBuffer && buffer.byteLength === chunk.length) {
    buffer.transfer(0);
  }
}
