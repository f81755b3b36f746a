// Reads a nats-server message block, from its store or a version 1 backup: a sequence of
// checksummed records. It reports each record, and the caller works out which messages remain.
// Field sizes are in bytes:
//
//   record  length 4, top bit: has headers | sequence 8, top bits: erased, tombstone | time 8 |
//           subject length 2 | subject | [header length 4 | headers] | body | checksum 8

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

/** The checksum of nats-server's files: HighwayHash with one key. */
export interface NatsHash {
  of(...parts: readonly Uint8Array[]): bigint;
  /**
   * Verifies many short records at once. Returns the offset after them, or `start` if the first is
   * invalid or long.
   */
  checkRecords(block: Uint8Array, start: number): number;
}

/** Returns the hash whose key is derived from this name. */
export type NatsHashOf = (name: string) => NatsHash;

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
  deleted(sequence: number, timeNanos: bigint): void;
}

/** `hash` is that of `<stream>-<block number>`. Returns the number of invalid bytes at the end. */
export function readMessageBlock(block: Uint8Array, hash: NatsHash, visitor: BlockVisitor): number {
  const view = new DataView(block.buffer, block.byteOffset, block.byteLength);
  let verified = 0;
  let at = 0;
  while (at < block.length) {
    if (at === verified) {
      verified = hash.checkRecords(block, at);
    }
    const length = at + headBytes > block.length ? 0 : view.getUint32(at, true) % headersFlag;
    const end = at + length - checksumBytes;
    const isWhole = length >= headBytes + checksumBytes && at + length <= block.length;
    const record = isWhole ? recordAt(block, view, at, end) : null;
    if (record === null || record.bodyStart > end) {
      break;
    }
    if (at === verified) {
      if (hashOf(record, at, end, hash) !== view.getBigUint64(end, true)) {
        break;
      }
      verified += length;
    }
    const flags = view.getUint32(at + 8, true);
    if ((flags & (tombstoneFlag | erasedFlag)) !== 0 || record.sequence === 0) {
      visitor.deleted(record.sequence, record.timeNanos);
    } else {
      visitor.message(record);
    }
    at += length;
  }
  return block.length - at;
}

/** Returns the content of a file that ends with its hash, or null if the hash does not match. */
export function checkedContent(bytes: Uint8Array, hash: NatsHash): Uint8Array | null {
  const end = bytes.length - checksumBytes;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const content = bytes.subarray(0, end);
  return end >= 0 && hash.of(content) === view.getBigUint64(end, true) ? content : null;
}

/**
 * Whether the invalid bytes at the end of a block look like a write that a crash interrupted: a
 * partial record, or zeros.
 */
export function isTornRecord(rest: Uint8Array): boolean {
  const view = new DataView(rest.buffer, rest.byteOffset, rest.byteLength);
  const isPartial = rest.length < headBytes || view.getUint32(0, true) % headersFlag > rest.length;
  return isPartial || rest.every((byte) => byte === 0);
}

/** The record starts at `at`, and its checksum at `end`. */
function recordAt(bytes: Uint8Array, view: DataView, at: number, end: number): BlockRecord {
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
    bytes,
    subjectStart,
    subjectLength,
    headerStart,
    headerLength,
    bodyStart,
    bodyLength: end - bodyStart,
  };
}

function hashOf(record: BlockRecord, at: number, end: number, hash: NatsHash): bigint {
  const { bytes, subjectStart, subjectLength, headerStart } = record;
  return hash.of(
    bytes.subarray(at + hashedFrom, at + hashedFrom + hashedBytes),
    bytes.subarray(subjectStart, subjectStart + subjectLength),
    bytes.subarray(headerStart, end),
  );
}
