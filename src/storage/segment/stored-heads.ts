// Encodes and decodes the records that store a finished segment's pages of heads, between its last
// block and its footer. They are derived data: without them, the messages' records are read.
//
// Such a record has the kind `footer` and this body, so that a scan of the file takes it for a
// footer that lists nothing:
//
//    8 zero bytes
//    the page (head-page.ts), sealed if the segment is
//    4 zero bytes, where a footer has its length

import { openedOrNull, type Sealer } from "../crypto/sealing.ts";
import { checksumBytes, fieldOffset, recordKind, writeChange } from "../log/record.ts";
import type { RecordChecksum } from "../log/record-checksum.ts";
import { HeadPage } from "./head-page.ts";

const bytesBefore = fieldOffset.content + 8;
const bytesAfter = 4 + checksumBytes;

export function encodeHeads(
  page: HeadPage,
  sealer: Sealer | null,
  salt: bigint,
  checksum: RecordChecksum,
): Uint8Array {
  const record =
    sealer === null
      ? page.encode(bytesBefore, bytesAfter)
      : sealer.seal(page.encode(0, 0), bytesBefore, bytesAfter);
  const view = new DataView(record.buffer, record.byteOffset, record.length);
  record.fill(0, 0, bytesBefore).fill(0, -bytesAfter);
  writeChange(record, view, 0, record.length, recordKind.footer, 0, 0);
  checksum.seal(record, view, 0, record.length, salt);
  return record;
}

/** The record must have a buffer of its own. Returns null if it is damaged. */
export function decodeHeads(
  record: Uint8Array,
  sealer: Pick<Sealer, "open"> | null,
  salt: bigint,
  checksum: RecordChecksum,
  onEvict: (page: HeadPage) => void,
): HeadPage | null {
  const view = new DataView(record.buffer, record.byteOffset, record.length);
  const isSound =
    record.length > bytesBefore + bytesAfter &&
    view.getUint32(0, true) === record.length &&
    checksum.isSound(record, view, 0, record.length, salt) &&
    record[fieldOffset.kind] === recordKind.footer;
  const page = isSound ? openedOrNull(sealer, record.subarray(bytesBefore, -bytesAfter)) : null;
  return page && HeadPage.decode(page, onEvict);
}
