// Distinguishes a torn record, which was never completely written, from one that was damaged later.
// A disk writes a sector completely or not at all, and an unwritten sector of a new file reads as
// zeros or is beyond the end of the file.

export const sectorBytes = 512;

export interface ByteRange {
  readonly from: number;
  readonly to: number;
}

/**
 * Whether part of the record at `stretch.from` was never written. `origin` is the file offset of
 * `bytes`, and `min` is the minimum record length. `isWhole` tells whether the range is a valid
 * record apart from its length field.
 */
export function isTorn(
  bytes: Uint8Array,
  stretch: ByteRange,
  origin: number,
  min: number,
  isWhole: () => boolean,
): boolean {
  const { from, to } = stretch;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const length = from + 4 <= bytes.length ? view.getUint32(from, true) : 0;
  const end = from + length;
  if (length < min || end > bytes.length) {
    // Trailing zeros count as unwritten, even those that belong to the record.
    const isLast = areZeros(bytes, to, bytes.length);
    return isMissing(bytes, origin, from, to) || (isLast && !isWhole());
  }
  return isMissing(bytes, origin, from, end);
}

function isMissing(bytes: Uint8Array, origin: number, from: number, end: number): boolean {
  for (let start = from; start < end;) {
    const sectorEnd = (Math.floor((origin + start) / sectorBytes) + 1) * sectorBytes - origin;
    const stop = Math.min(sectorEnd, end);
    if (areZeros(bytes, start, stop)) {
      return true;
    }
    start = stop;
  }
  return false;
}

export function areZeros(bytes: Uint8Array, from: number, to: number): boolean {
  for (let at = from; at < to; at++) {
    if (bytes[at] !== 0) {
      return false;
    }
  }
  return true;
}

/**
 * Returns the offset after the last non-zero byte. The last record can extend beyond it, since a
 * checksum may end in zeros.
 */
export function endOfWritten(bytes: Uint8Array, start: number, end: number): number {
  let last = end;
  while (last > start && bytes[last - 1] === 0) {
    last--;
  }
  return last;
}
