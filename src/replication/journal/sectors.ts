// Detects unwritten sectors. A disk writes a sector completely or not at all, and an unwritten sector of an append-only file
// reads as zeros or is beyond the end of the file. This distinguishes a torn write from damage.

export const sectorBytes = 512;

/** Counts the sectors whose share of the concatenated parts is all zeros. `origin` is the file offset of the first part. */
export function countEmptySectors(parts: readonly Uint8Array[], origin: number): number {
  let count = 0;
  let left = sectorBytes - (origin % sectorBytes);
  // Null while no byte of the current sector has been seen.
  let isZero: boolean | null = null;
  for (const part of parts) {
    for (let at = 0; at < part.length; ) {
      const length = Math.min(left, part.length - at) | 0;
      isZero = isZero !== false && isEmpty(part, at, at + length);
      at += length;
      left -= length;
      if (left === 0) {
        count += isZero ? 1 : 0;
        isZero = null;
        left = sectorBytes;
      }
    }
  }
  return count + (isZero === true ? 1 : 0);
}

export function isEmpty(bytes: Uint8Array, from: number, to: number): boolean {
  let at = from;
  while (at < to && bytes[at] === 0) {
    at++;
  }
  return at >= to;
}
