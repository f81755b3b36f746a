// Provides small helpers that decode, copy, concatenate, compare and free byte arrays.

const decoder: TextDecoder = new TextDecoder();

/**
 * Decodes a document, such as JSON. Invalid bytes become U+FFFD and a byte order mark is dropped,
 * so subjects, names and headers need `textOfBytes` instead.
 */
export function utf8Text(bytes: Uint8Array): string {
  return decoder.decode(bytes);
}

/** Copies from[start, end) to offset `intoOffset` of `into`, which must have enough space. */
export type CopyBytes = (
  from: Uint8Array,
  start: number,
  end: number,
  into: Uint8Array,
  intoOffset: number,
) => void;

/** The default `CopyBytes`, used when the host provides no faster one. */
export function copyBytes(
  from: Uint8Array,
  start: number,
  end: number,
  into: Uint8Array,
  intoOffset: number,
): void {
  into.set(start === 0 && end === from.length ? from : from.subarray(start, end), intoOffset);
}

/** Returns an array of exactly `length` bytes, with arbitrary contents. */
export type Allocate = (length: number) => Uint8Array;

/** The default `Allocate`, for a caller that has no pool of buffers. */
export function allocateBytes(length: number): Uint8Array {
  return new Uint8Array(length);
}

export function concatBytes(parts: readonly Uint8Array[]): Uint8Array<ArrayBuffer> {
  const whole = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    whole.set(part, offset);
    offset += part.length;
  }
  return whole;
}

export function equalBytes(a: Uint8Array, b: Uint8Array): boolean {
  return a.length === b.length && a.every((byte, index) => byte === b[index]);
}

/**
 * Frees a buffer without waiting for the garbage collector. All of its views become empty. A shared
 * buffer is left unchanged.
 */
export function freeBuffer(buffer: ArrayBufferLike): void {
  if (buffer instanceof ArrayBuffer) {
    buffer.transfer(0);
  }
}
