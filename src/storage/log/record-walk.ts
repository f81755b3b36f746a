// Scans bytes for records, reporting each valid record and each invalid range. After an invalid
// range it searches for the next valid record. Only the checksum, never the position, makes a
// record valid.

import { isPlausible } from "./record.ts";
import type { RecordChecksum } from "./record-checksum.ts";
import { endOfWritten } from "./torn.ts";

export interface RecordVisitor {
  /**
   * In a scan of a file, reports the file offset of the bytes that the following calls refer to.
   */
  moved?(origin: number): void;
  /** Reports a valid record at `at`. */
  record(bytes: Uint8Array, view: DataView, at: number): void;
  /**
   * Reports that bytes[from, to) contain no valid record. `to` is the start of the next valid
   * record, or the end of the data.
   */
  damaged(bytes: Uint8Array, view: DataView, from: number, to: number): void;
}

/**
 * Visits the records in a range. Trailing zeros are unwritten space, not damage; returns the offset
 * at which they start.
 */
export function walkRecords(
  bytes: Uint8Array,
  view: DataView,
  range: { readonly start: number; readonly end: number },
  salt: bigint,
  checksum: RecordChecksum,
  visitor: RecordVisitor,
): number {
  const { end } = range;
  const written = endOfWritten(bytes, range.start, end);
  let at = range.start;
  while (at < written) {
    const bad = checksum.check(bytes, view, at, end, salt);
    for (; at < bad; at += view.getUint32(at, true)) {
      visitor.record(bytes, view, at);
    }
    if (at < written) {
      const next = Math.min(findRecord(bytes, view, at + 1, end, salt, checksum), written);
      visitor.damaged(bytes, view, at, next);
      at = next;
    }
  }
  return at;
}

/** Returns the offset of the next valid record, or `end` if there is none. */
function findRecord(
  bytes: Uint8Array,
  view: DataView,
  from: number,
  end: number,
  salt: bigint,
  checksum: RecordChecksum,
): number {
  for (let at = from; at < end; at++) {
    if (isPlausible(view, at, end - at) && checksum.isSound(bytes, view, at, end, salt)) {
      return at;
    }
  }
  return end;
}
