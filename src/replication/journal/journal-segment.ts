// The files of the journal, and the first bytes of each: a magic number, the salt of all checksums, the file's number and whose
// journal it is; once more in another page.

import { utf8Bytes, utf8Text } from "../../base/bytes.ts";
import { trimEnd } from "../../base/trim.ts";
import { readUint64, writeUint64 } from "../../storage/log/record.ts";
import type { RecordChecksum } from "../../storage/log/record-checksum.ts";

/** "MIDGERFT" */
const magic = 0x5446_5245_4744_494dn;
const headBytes = 64;
const endAt = 24;
const ownerAt = 32;
const ownerBytes = 24;
const sumAt: number = headBytes - 8;
const pageBytes = 4096;
/** Where the first batch begins. */
export const segmentHeadBytes: number = pageBytes + headBytes;
const nameForm: RegExp = /^\d{10}\.raft$/;

export interface SegmentHead {
  readonly salt: bigint;
  readonly number: number;
  /** Where the file before this one ends: what is behind that was never finished. */
  readonly previousEnd: number;
  /** Drawn with the journal: a disk that was wiped is another one. */
  readonly owner: string;
}

export function segmentName(number: number): string {
  return `${String(number).padStart(10, "0")}.raft`;
}

/** Of a folder's files those of a journal, in order. */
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
  view.setBigUint64(0, magic, true);
  view.setBigUint64(8, salt, true);
  writeUint64(view, 16, number);
  writeUint64(view, endAt, previousEnd);
  bytes.set(utf8Bytes(owner).subarray(0, ownerBytes), ownerAt);
  view.setBigUint64(sumAt, checksum.of(bytes.subarray(0, sumAt)), true);
  bytes.copyWithin(pageBytes, 0, headBytes);
  return bytes;
}

/** Null: neither copy can be read. */
export function readSegmentHead(bytes: Uint8Array, checksum: RecordChecksum): SegmentHead | null {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const at = [0, pageBytes].find(
    (start) =>
      start + headBytes <= bytes.length &&
      view.getBigUint64(start, true) === magic &&
      view.getBigUint64(start + sumAt, true) === checksum.of(bytes.subarray(start, start + sumAt)),
  );
  if (at === undefined) {
    return null;
  }
  const owner = utf8Text(bytes.subarray(at + ownerAt, at + ownerAt + ownerBytes));
  return {
    salt: view.getBigUint64(at + 8, true),
    number: readUint64(view, at + 16),
    previousEnd: readUint64(view, at + endAt),
    owner: trimEnd(owner, "\0"),
  };
}
