// Frees the memory of received chunks early. If that were left to the garbage collector, every chunk of a busy socket would need
// fresh pages.

import { freeBytes } from "../../base/bytes.ts";
import { maxChunkBytes } from "../../wasm/ingress.ts";

/** Frees a chunk that the fabric has copied. The chunk may be empty afterwards. */
export function freeChunk(chunk: Uint8Array): void {
  // The fabric ingests an oversized chunk in parts and may still refer to the rest.
  if (chunk.length <= maxChunkBytes) {
    freeBytes(chunk);
  }
}
