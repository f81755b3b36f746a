// Memory of chunks that were taken in. Left to the collector, every chunk of a busy socket would need fresh pages.

import { maxChunkBytes } from "../../wasm/ingress.ts";

/** Smaller ones cost less to leave than to give back. */
const giveBackBytes = 16 * 1024;

/** The fabric has its own copy: the chunk's memory is free from now on, and the chunk is empty. */
export function giveBack(chunk: Uint8Array): void {
  // First: a small chunk has no buffer before somebody asks for it.
  // The fabric takes an oversized chunk in parts, and may still refer to the rest.
  if (chunk.length < giveBackBytes || chunk.length > maxChunkBytes) {
    return;
  }
  const { buffer } = chunk;
  if (buffer instanceof ArrayBuffer && buffer.byteLength === chunk.length) {
    buffer.transfer(0);
  }
}
