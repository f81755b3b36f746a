// Reads a nats-server message block from a version 1 backup: a sequence of checksummed records. It reports each record, and the
// caller works out which messages remain. Field sizes are in bytes:
//
//   record  length 4, top bit: has headers | sequence 8, top bits: erased, tombstone | time 8 | subject length 2
//           subject | [header length 4 | headers] | body | checksum 8

import { HighwayHash } from "./highway-hash.ts";

const headBytes = 22;
const checksumBytes = 8;
const headersFlag = 0x8000_0000;
const erasedFlag = 0x8000_0000;
const tombstoneFlag = 0x4000_0000;
const sequenceMask = 0x3fff_ffff;
const twoTo32 = 2 ** 32;
const subjectLengthAt = 20;
/** The part of the record head that the checksum covers: the sequence and the time. */
const hashedFrom = 4;
const hashedBytes = 16;

export interface BlockRecord {
  readonly sequence: number;
  readonly timeNanos: bigint;
  readonly bytes: Uint8Array;
  readonly subjectStart: number;
  readonly subjectLength: number;
  readonly headerStart: number;
  readonly headerLength: number;
  readonly bodyStart: number;
  readonly bodyLength: number;
}

export interface BlockVisitor {
  message(record: BlockRecord): void;
  /** The message is deleted. It may be in this block or in an earlier one. */
  deleted(sequence: number): void;
}

/** `key` is the digest of the stream's name and the block's number. Returns the number of invalid bytes at the end. */
export function readMessageBlock(
  block: Uint8Array,
  key: Uint8Array,
  visitor: BlockVisitor,
): number {
  const hash = new HighwayHash(key);
  const view = new DataView(block.buffer, block.byteOffset, block.byteLength);
  let at = 0;
  while (at < block.length) {
    const length = at + headBytes > block.length ? 0 : view.getUint32(at, true) % headersFlag;
    const end = at + length - checksumBytes;
    const isWhole = length >= headBytes + checksumBytes && at + length <= block.length;
    const record = isWhole ? { ...contentOf(view, at, end), bytes: block } : null;
    if (record === null || record.bodyStart > end || !hasChecksum(record, at, end, hash)) {
      return block.length - at;
    }
    const flags = view.getUint32(at + 8, true);
    if ((flags & (tombstoneFlag | erasedFlag)) !== 0 || record.sequence === 0) {
      visitor.deleted(record.sequence);
    } else {
      visitor.message(record);
    }
    at += length;
  }
  return 0;
}

/** The record starts at `at`, and its checksum at `end`. */
function contentOf(view: DataView, at: number, end: number): Omit<BlockRecord, "bytes"> {
  const hasHeaders = view.getUint32(at, true) >= headersFlag;
  const subjectLength = view.getUint16(at + subjectLengthAt, true);
  const subjectStart = at + headBytes;
  const subjectEnd = subjectStart + subjectLength;
  const headerStart = hasHeaders ? subjectEnd + 4 : subjectEnd;
  const headerLength = hasHeaders && subjectEnd + 4 <= end ? view.getUint32(subjectEnd, true) : 0;
  const bodyStart = headerStart + headerLength;
  return {
    sequence:
      (view.getUint32(at + 8, true) & sequenceMask) * twoTo32 + view.getUint32(at + 4, true),
    timeNanos: view.getBigInt64(at + 12, true),
    subjectStart,
    subjectLength,
    headerStart,
    headerLength,
    bodyStart,
    bodyLength: end - bodyStart,
  };
}

function hasChecksum(record: BlockRecord, at: number, end: number, hash: HighwayHash): boolean {
  const { bytes: block, subjectStart, subjectLength, headerStart } = record;
  const hashed = new Uint8Array(hashedBytes + subjectLength + end - headerStart);
  hashed.set(block.subarray(at + hashedFrom, at + hashedFrom + hashedBytes));
  hashed.set(block.subarray(subjectStart, subjectStart + subjectLength), hashedBytes);
  hashed.set(block.subarray(headerStart, end), hashedBytes + subjectLength);
  return hash.of(hashed).every((byte, index) => byte === block[end + index]);
}
