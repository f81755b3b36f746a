// Defines the binary format of a log record, independently of segments and files.
// assembly/consumer/stored-record.ts also reads it.
//
//    offset  field          type
//    0       length         u32, of the whole record
//    4       kind           u8
//    5       tags           u8
//    6       restNanos      u16
//    8       sequence       u64
//    16      timeMicros     u64
//    24      expiresMicros  u64
//    32      headerLength   u32
//    36      subjectLength  u16
//    38      leftOut        u16
//    40      back           u32
//    44      subject, header and body
//    last    checksum       u64, the XXH64 of the preceding bytes, XORed with the log's salt
//
// All integers are little-endian.

import type { CopyBytes } from "../../base/bytes.ts";
import type { TextBytes } from "../../base/text-bytes.ts";

export const recordKind = {
  message: 1,
  /** A tombstone: the messages from `sequence` to the sequence in `timeMicros` were removed. */
  removed: 2,
  /** A tombstone: all messages below `sequence` were removed. */
  removedBelow: 3,
  /**
   * The next message has a sequence of at least `sequence`. The previous one was stored at
   * `timeMicros`, or 0 if there was none.
   */
  skipped: 4,
  /**
   * A sync marker: when it was written, the log was durable up to segment `sequence`, offset
   * `timeMicros`. `tags` says whether the records that follow were acknowledged without a sync.
   */
  mark: 5,
  /**
   * The body is a compressed or encrypted run of records, whose first message is not below
   * `sequence`.
   */
  sealed: 6,
  /** A removed message whose headers and body were overwritten. */
  erased: 7,
  /** The summary of a finished segment; see segment-footer.ts and stored-heads.ts. */
  footer: 8,
} as const;

/** The tag of a sync marker whose following records are acknowledged without a sync. */
export const relaxedMark = 1;

const firstKind = 1;
const lastKind = 8;

export const fieldOffset = {
  length: 0,
  kind: 4,
  tags: 5,
  restNanos: 6,
  sequence: 8,
  timeMicros: 16,
  expiresMicros: 24,
  headerLength: 32,
  subjectLength: 36,
  leftOut: 38,
  /**
   * The distance in sequences to the previous message with the same subject; 0 if there is none.
   */
  back: 40,
  content: 44,
} as const;

export const checksumBytes = 8;
/** The size of a record without its subject, headers and body. */
export const recordOverhead: number = fieldOffset.content + checksumBytes;
/** The maximum of the `leftOut` field. It means this many skipped sequences or more. */
export const maxSkippedSequences = 0xffff;
/** The `back` value (all bits set) for a distance that is unknown or too large. */
export const backUnknown = -1;
/** Distances from this value on do not fit the `back` field. */
export const backLimit = 0xffff_ffff;
/** The longest subject that the `subjectLength` field can describe. */
export const maxSubjectLength = 0xffff;

const span32 = 0x1_0000_0000;

/**
 * A message without its subject. The caller reuses the object and its buffers, so the store copies
 * the bytes and keeps no reference.
 */
export interface MessageContent {
  /** Must be above the store's last sequence. Skipped sequences count as deleted. */
  sequence: number;
  timeMicros: number;
  restNanos: number;
  headerBytes: Uint8Array;
  headerStart: number;
  headerLength: number;
  bodyBytes: Uint8Array;
  bodyStart: number;
  bodyLength: number;
  /** The expiry time from a per-message TTL; 0 means never. */
  expiresMicros: number;
  /**
   * A bit set of the store's `messageTag` values, which let recovery find these messages without
   * reading all others.
   */
  tags: number;
}

/**
 * The result is an int32 for the JIT compiler too. One floating-point length would slow down all
 * later writes to its block.
 */
export function messageLength(content: MessageContent, subject: TextBytes): number {
  return (recordOverhead + subject.length + content.headerLength + content.bodyLength) | 0;
}

/** Writes an integer from 0 to 2^53 - 1 as eight bytes. */
export function writeUint64(view: DataView, at: number, value: number): void {
  view.setUint32(at, value >>> 0, true);
  view.setUint32(at + 4, value < span32 ? 0 : (value / span32) >>> 0, true);
}

/**
 * Like `writeUint64`, for timestamps. They are always large and other values mostly small, so the
 * JIT optimizes separate functions better.
 */
function writeMicros(view: DataView, at: number, micros: number): void {
  view.setUint32(at, micros >>> 0, true);
  view.setUint32(at + 4, (micros / span32) >>> 0, true);
}

export function readUint64(view: DataView, at: number): number {
  const high = view.getInt32(at + 4, true);
  const low = view.getInt32(at, true);
  // Return small values directly. After an addition or unsigned shift the JIT treats them, and
  // totals derived from them, as doubles.
  return high === 0 && low >= 0 ? low : (high >>> 0) * span32 + (low >>> 0);
}

/** Like `readUint64`, for timestamps; see `writeMicros`. */
export function readMicros(view: DataView, at: number): number {
  return view.getUint32(at + 4, true) * span32 + view.getUint32(at, true);
}

/** Up to this length, a loop is cheaper than a call to the copy function. */
const shortCopy = 12;

/**
 * Writes a message record at `at`, except for its checksum. `leftOut` is the number of sequences
 * directly before it that have no message, and `back` is the distance to the previous message with
 * the same subject.
 */
export function writeMessage(
  bytes: Uint8Array,
  view: DataView,
  at: number,
  content: MessageContent,
  subject: TextBytes,
  leftOut: number,
  back: number,
  copy: CopyBytes,
): void {
  const { headerLength, bodyBytes, bodyStart, bodyLength } = content;
  const subjectLength = subject.length;
  view.setUint32(at, messageLength(content, subject), true);
  bytes[at + fieldOffset.kind] = recordKind.message;
  bytes[at + fieldOffset.tags] = content.tags;
  view.setUint16(at + fieldOffset.restNanos, content.restNanos, true);
  writeUint64(view, at + fieldOffset.sequence, content.sequence);
  writeMicros(view, at + fieldOffset.timeMicros, content.timeMicros);
  writeUint64(view, at + fieldOffset.expiresMicros, content.expiresMicros);
  view.setUint32(at + fieldOffset.headerLength, headerLength, true);
  view.setUint16(at + fieldOffset.subjectLength, subjectLength, true);
  view.setUint16(at + fieldOffset.leftOut, leftOut, true);
  view.setUint32(at + fieldOffset.back, back, true);
  let offset = at + fieldOffset.content;
  if (subjectLength > shortCopy) {
    copy(subject.bytes, subject.start, subject.start + subjectLength, bytes, offset);
  } else {
    subject.writeTo(bytes, offset);
  }
  offset += subjectLength;
  if (headerLength > 0) {
    const { headerBytes, headerStart } = content;
    copy(headerBytes, headerStart, headerStart + headerLength, bytes, offset);
    offset += headerLength;
  }
  if (bodyLength > shortCopy) {
    copy(bodyBytes, bodyStart, bodyStart + bodyLength, bytes, offset);
  } else {
    for (let index = 0; index < bodyLength; index++) {
      bytes[offset + index] = bodyBytes[bodyStart + index] ?? 0;
    }
  }
}

/**
 * Writes the fixed fields of a record without subject and headers, such as a tombstone, sync marker
 * or frame.
 */
export function writeChange(
  bytes: Uint8Array,
  view: DataView,
  at: number,
  length: number,
  kind: number,
  sequence: number,
  operand: number,
): void {
  view.setUint32(at, length, true);
  bytes[at + fieldOffset.kind] = kind;
  bytes[at + fieldOffset.tags] = 0;
  view.setUint16(at + fieldOffset.restNanos, 0, true);
  writeUint64(view, at + fieldOffset.sequence, sequence);
  writeUint64(view, at + fieldOffset.timeMicros, operand);
  writeUint64(view, at + fieldOffset.expiresMicros, 0);
  writeUint64(view, at + fieldOffset.headerLength, 0);
  view.setUint32(at + fieldOffset.back, 0, true);
}

/**
 * A cheap check of a record's kind and lengths, made before its checksum. `left` is the number of
 * bytes available from `at`.
 */
export function isPlausible(view: DataView, at: number, left: number): boolean {
  if (left < recordOverhead) {
    return false;
  }
  const length = view.getUint32(at, true);
  const kind = view.getUint8(at + fieldOffset.kind);
  return (
    length >= recordOverhead &&
    length <= left &&
    kind >= firstKind &&
    kind <= lastKind &&
    recordOverhead +
      view.getUint16(at + fieldOffset.subjectLength, true) +
      view.getUint32(at + fieldOffset.headerLength, true) <=
      length
  );
}

/**
 * Zeroes a message's headers and body. Its position, sequence, subject and lengths stay, because
 * the accounting depends on them. The caller must recompute the checksum.
 */
export function eraseMessage(bytes: Uint8Array, view: DataView, at: number): void {
  const subjectLength = view.getUint16(at + fieldOffset.subjectLength, true);
  const end = at + view.getUint32(at, true) - checksumBytes;
  bytes[at + fieldOffset.kind] = recordKind.erased;
  bytes.fill(0, at + fieldOffset.content + subjectLength, end);
}
