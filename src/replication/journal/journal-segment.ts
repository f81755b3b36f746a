// Defines the names and headers of journal segments. A header contains a magic number, the checksum
// salt, the segment number and the journal's owner, and is repeated in a second page. Version 2
// stores its batches in stamped blocks; version 1 is only read.

import { utf8Text } from "../../base/bytes.ts";
import { utf8Bytes } from "../../base/text.ts";
import { trimEnd } from "../../base/trim.ts";
import { readUint64, writeUint64 } from "../../storage/log/record.ts";
import type { HeaderFormat, RecordChecksum } from "../../storage/log/record-checksum.ts";
import { walBlockBytes } from "../../storage/wal/wal-format.ts";
import { batchKind, minRecordBytes } from "./batch-layout.ts";

/** The magic numbers are "MIDGERF2" and "MIDGERFT". */
const format: HeaderFormat = { magic: 0x3246_5245_4744_494dn, length: 64, copyAt: 4096 };
const version1Format: HeaderFormat = { ...format, magic: 0x5446_5245_4744_494dn };
const endAt = 24;
const ownerAt = 32;
const ownerBytes = 24;
/** In version 1, the first batch follows at this offset. */
export const segmentHeadBytes: number = format.copyAt + format.length;
export const firstBatchAt: number = 2 * walBlockBytes;
const nameForm: RegExp = /^\d{10}\.raft$/;

export interface SegmentHead {
  readonly salt: bigint;
  readonly number: number;
  /**
   * The offset at which the previous segment's batches end. Any bytes after it are from an
   * unfinished write.
   */
  readonly previousEnd: number;
  /** The server's peer ID. It is generated with the journal, so a wiped disk gets a new one. */
  readonly owner: string;
}

/**
 * The salt of a segment's records. Those that remain from an earlier use of the file are invalid
 * with it.
 */
export function segmentSalt(journalSalt: bigint, number: number): bigint {
  return journalSalt ^ BigInt.asUintN(64, BigInt(number) * 0x9e37_79b9_7f4a_7c15n);
}

export function segmentName(number: number): string {
  return `${String(number).padStart(10, "0")}.raft`;
}

/** Returns the sorted numbers of the journal segments among a directory's file names. */
export function segmentNumbers(names: readonly string[]): readonly number[] {
  return names
    .filter((name) => nameForm.test(name))
    .map((name) => Number.parseInt(name, 10))
    .sort((one, other) => one - other);
}

export function encodeSegmentHead(
  { salt, number, previousEnd, owner }: SegmentHead,
  checksum: RecordChecksum,
): Uint8Array {
  const bytes = new Uint8Array(segmentHeadBytes + minRecordBytes);
  const view = new DataView(bytes.buffer);
  view.setBigUint64(8, salt, true);
  writeUint64(view, 16, number);
  writeUint64(view, endAt, previousEnd);
  bytes.set(utf8Bytes(owner).subarray(0, ownerBytes), ownerAt);
  checksum.sealHeader(bytes, view, format);
  // Releases before 1.3.0 would take the segment for damage and discard it. This empty record,
  // which they find in place of the first batch and cannot decode, makes them refuse to start
  // instead.
  view.setUint32(segmentHeadBytes, minRecordBytes, true);
  view.setUint8(segmentHeadBytes + 4, batchKind.head);
  checksum.seal(bytes, view, segmentHeadBytes, bytes.length, salt);
  return bytes;
}

/**
 * True if the segment has the empty record that stops earlier releases. No batch of version 1
 * begins like that.
 */
export function hasVersionGuard(bytes: Uint8Array): boolean {
  return [minRecordBytes, 0, 0, 0, batchKind.head].every(
    (byte, at) => bytes[segmentHeadBytes + at] === byte,
  );
}

/** Returns null if neither copy of the header is readable. */
export function readSegmentHead(
  bytes: Uint8Array,
  checksum: RecordChecksum,
): (SegmentHead & { readonly isStamped: boolean }) | null {
  const current = checksum.findHeader(bytes, format);
  const view = current ?? checksum.findHeader(bytes, version1Format);
  if (view === null) {
    return null;
  }
  const owner = utf8Text(new Uint8Array(view.buffer, view.byteOffset + ownerAt, ownerBytes));
  return {
    isStamped: current !== null,
    salt: view.getBigUint64(8, true),
    number: readUint64(view, 16),
    previousEnd: readUint64(view, endAt),
    owner: trimEnd(owner, "\0"),
  };
}
