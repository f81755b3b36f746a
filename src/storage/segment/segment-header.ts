// Encodes and decodes the header of a segment file, which identifies the segment and records the
// log's state when it was started. The 64 bytes are stored twice, so that damage to one copy loses
// nothing.
//
//    offset  field          type
//    0       magic          u64
//    8       version        u8
//    9       flags          u8
//    12      previousEnd    u32
//    16      salt           u64
//    24      number         u64
//    32      lastNumber     u64
//    40      firstSequence  u64
//    48      nextSequence   u64
//    56      checksum       u64
//    64      the copy, up to offset 128

import { readUint64, writeUint64 } from "../log/record.ts";
import type { HeaderFormat, RecordChecksum } from "../log/record-checksum.ts";

export const headerBytes = 128;
/** The magic number is "MIDGELOG". */
const format: HeaderFormat = { magic: 0x474f4c454744494dn, length: 64, copyAt: 64 };
const version = 1;
const sealedFlag = 1;
const compactedFlag = 2;

export interface SegmentHeader {
  /** True if the records are stored in compressed or encrypted frames. */
  readonly isSealed: boolean;
  /**
   * True if compaction wrote this segment. Such a file was completely synced before it was renamed.
   */
  readonly isCompacted: boolean;
  /** A random value that makes the record checksums unique to this log. */
  readonly salt: bigint;
  readonly number: number;
  /**
   * This file supersedes all segments from `number` to `lastNumber`, which have been or must be
   * deleted.
   */
  readonly lastNumber: number;
  /** The log's first live sequence when the segment was started. */
  readonly firstSequence: number;
  /** No message in this segment has a lower sequence. */
  readonly nextSequence: number;
  /** The offset at which the previous segment's records end and its footer starts. */
  readonly previousEnd: number;
}

export function encodeHeader(header: SegmentHeader, checksum: RecordChecksum): Uint8Array {
  const bytes = new Uint8Array(headerBytes);
  const view = new DataView(bytes.buffer);
  view.setUint8(8, version);
  view.setUint8(9, (header.isSealed ? sealedFlag : 0) | (header.isCompacted ? compactedFlag : 0));
  view.setUint16(10, 0, true);
  view.setUint32(12, header.previousEnd, true);
  view.setBigUint64(16, header.salt, true);
  writeUint64(view, 24, header.number);
  writeUint64(view, 32, header.lastNumber);
  writeUint64(view, 40, header.firstSequence);
  writeUint64(view, 48, header.nextSequence);
  checksum.sealHeader(bytes, view, format);
  return bytes;
}

/** Returns null if neither copy is valid. */
export function decodeHeader(bytes: Uint8Array, checksum: RecordChecksum): SegmentHeader | null {
  const view = checksum.findHeader(bytes, format);
  if (view === null || view.getUint8(8) !== version) {
    return null;
  }
  const flags = view.getUint8(9);
  return {
    isSealed: (flags & sealedFlag) !== 0,
    isCompacted: (flags & compactedFlag) !== 0,
    previousEnd: view.getUint32(12, true),
    salt: view.getBigUint64(16, true),
    number: readUint64(view, 24),
    lastNumber: readUint64(view, 32),
    firstSequence: readUint64(view, 40),
    nextSequence: readUint64(view, 48),
  };
}
