// Defines the names and headers of journal segments. A header holds a magic number, the checksum salt, the segment number and the
// journal's owner, and is repeated in a second page.

import { utf8Bytes, utf8Text } from "../../base/bytes.ts";
import { trimEnd } from "../../base/trim.ts";
import { readUint64, writeUint64 } from "../../storage/log/record.ts";
import type { HeaderFormat, RecordChecksum } from "../../storage/log/record-checksum.ts";

/** The magic number is "MIDGERFT". */
const format: HeaderFormat = { magic: 0x5446_5245_4744_494dn, length: 64, copyAt: 4096 };
const endAt = 24;
const ownerAt = 32;
const ownerBytes = 24;
/** The offset of the first batch. */
export const segmentHeadBytes: number = format.copyAt + format.length;
const nameForm: RegExp = /^\d{10}\.raft$/;

export interface SegmentHead {
  readonly salt: bigint;
  readonly number: number;
  /** The offset at which the previous segment's batches end. Any bytes after it are from an unfinished write. */
  readonly previousEnd: number;
  /** The server's peer ID. It is generated with the journal, so a wiped disk gets a new one. */
  readonly owner: string;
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
  const bytes = new Uint8Array(segmentHeadBytes);
  const view = new DataView(bytes.buffer);
  view.setBigUint64(8, salt, true);
  writeUint64(view, 16, number);
  writeUint64(view, endAt, previousEnd);
  bytes.set(utf8Bytes(owner).subarray(0, ownerBytes), ownerAt);
  checksum.sealHeader(bytes, view, format);
  return bytes;
}

/** Returns null if neither copy of the header is readable. */
export function readSegmentHead(bytes: Uint8Array, checksum: RecordChecksum): SegmentHead | null {
  const view = checksum.findHeader(bytes, format);
  if (view === null) {
    return null;
  }
  const owner = utf8Text(new Uint8Array(view.buffer, view.byteOffset + ownerAt, ownerBytes));
  return {
    salt: view.getBigUint64(8, true),
    number: readUint64(view, 16),
    previousEnd: readUint64(view, endAt),
    owner: trimEnd(owner, "\0"),
  };
}
