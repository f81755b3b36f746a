// Encodes text as UTF-8 into a shared buffer, for a receiver that copies the bytes at once. A new
// array for each response would occupy fresh memory until the next garbage collection.

import { utf8Bytes } from "./text.ts";

/** The size of the shared buffer. A longer text is encoded into a new array. */
export const maxPassingBytes: number = 1024 * 1024;

const encoder: TextEncoder = new TextEncoder();
let shared: Uint8Array<ArrayBuffer> | null = null;

/**
 * Encodes the pieces as one text, without joining them first. A lone surrogate becomes U+FFFD. The
 * result is valid until the next call of a function in this file.
 */
export function passingBytesOfPieces(pieces: readonly string[]): Uint8Array<ArrayBuffer> {
  shared ??= new Uint8Array(maxPassingBytes);
  let end = 0;
  for (const piece of pieces) {
    const { read, written } = encoder.encodeInto(piece, end === 0 ? shared : shared.subarray(end));
    if (read < piece.length) {
      return encoder.encode(pieces.join(""));
    }
    end += written;
  }
  return shared.subarray(0, end);
}

/**
 * Like `utf8Bytes`, but the result is valid only until the next call of a function in this file.
 */
export function passingBytes(text: string): Uint8Array {
  return text.isWellFormed() ? passingBytesOfPieces([text]) : utf8Bytes(text);
}
