// Computes the 32-bit FNV-1a hash. Its results are stored and sent between servers, so they must
// never change. Hashes that mix further steps into each round use only the constants.

/** Signed, because the engine treats values above 31 bits as floating point, which is slow. */
export const fnvOffsetBasis: number = 0x811c9dc5 | 0;
export const fnvPrime = 0x01000193;

/** Returns the hash of `length` bytes from `start`, as a signed integer. */
export function fnvOfBytes(bytes: Uint8Array, start: number, length: number): number {
  let hash = fnvOffsetBasis;
  for (let at = start; at < start + length; at++) {
    hash = Math.imul(hash ^ (bytes[at] ?? 0), fnvPrime);
  }
  return hash;
}

/**
 * Returns the hash of the text's UTF-16 code units, as an unsigned integer. To hash its UTF-8 bytes
 * instead, pass the text through `bytesAsLatin1`.
 */
export function fnvOfCodeUnits(text: string, offsetBasis: number = fnvOffsetBasis): number {
  let hash = offsetBasis;
  for (let at = 0; at < text.length; at++) {
    hash = Math.imul(hash ^ text.charCodeAt(at), fnvPrime);
  }
  return hash >>> 0;
}
