// Detects unwritten sectors. A disk writes a sector completely or not at all, and an unwritten sector of an append-only file
// reads as zeros or is beyond the end of the file. This distinguishes a torn write from damage.

export const sectorBytes = 512;

/** Counts the sectors whose part of bytes[from, to) is all zeros. `origin` is the file offset of `bytes`. */
export function countEmptySectors(
  bytes: Uint8Array,
  from: number,
  to: number,
  origin: number,
): number {
  let count = 0;
  for (let at = from; at < to; ) {
    const end = Math.min(to, (Math.floor((origin + at) / sectorBytes) + 1) * sectorBytes - origin);
    while (at < end && bytes[at] === 0) {
      at++;
    }
    count += at === end ? 1 : 0;
    at = end;
  }
  return count;
}

export function isEmpty(bytes: Uint8Array, from: number, to: number): boolean {
  let at = from;
  while (at < to && bytes[at] === 0) {
    at++;
  }
  return at >= to;
}
