// Encodes the archive format of version 2 backups: a sequence of entries, each with a name, a time,
// a sequence number and content. Which entries a backup contains is decided by the caller.
//
//   entry  name length | time, zigzag | sequence | header length | body length | name | headers |
//          body

import { utf8Bytes } from "../base/text.ts";
import { bigNanosPerMicro } from "../base/time-units.ts";
import { VarintWriter } from "./varint-writer.ts";
import { toZigzag, writeVarint } from "./wide-varint.ts";

export const archiveMagic: Uint8Array = utf8Bytes("NATSARC1");

export interface ArchiveHead {
  readonly timeNanos: bigint;
  readonly sequence: number;
  readonly headerLength: number;
  readonly bodyLength: number;
}

export interface WholeEntry extends ArchiveHead {
  /** Raw bytes, because a subject need not be UTF-8. */
  readonly name: Uint8Array;
  /** The headers followed by the body. */
  readonly content: Uint8Array;
}

/**
 * A stored message also has its time as two numbers, from which it is encoded without creating a
 * bigint.
 */
interface MessageHead extends ArchiveHead {
  readonly timeMicros?: number;
  readonly restNanos?: number;
}

/** The number of values that the first two bytes of a varint can represent. */
const lowRange = 1 << 14;
/** Zigzag encoding doubles a positive number of nanoseconds. */
const zigzagPerMicro = 2000;

/** Encodes an entry up to, but not including, its content. */
export function archiveHead(name: Uint8Array, head: ArchiveHead): Uint8Array {
  const out = new VarintWriter();
  writeArchiveHead(out, name.length, head);
  out.append(name);
  return out.bytes;
}

/** Encodes an entry up to, but not including, its name. */
export function writeArchiveHead(out: VarintWriter, nameLength: number, head: MessageHead): void {
  out.number(nameLength);
  writeTime(out, head);
  out.number(head.sequence);
  out.number(head.headerLength);
  out.number(head.bodyLength);
}

export function writeArchiveEntry(out: VarintWriter, entry: WholeEntry): void {
  const { timeNanos, sequence, headerLength, bodyLength, name, content } = entry;
  const timeMicros = Number(timeNanos / bigNanosPerMicro);
  const restNanos = Number(timeNanos % bigNanosPerMicro);
  const head = { timeNanos, timeMicros, restNanos, sequence, headerLength, bodyLength };
  writeArchiveHead(out, name.length, head);
  out.append(name);
  out.append(content);
}

function writeTime(out: VarintWriter, head: MessageHead): void {
  const { timeMicros = 0, restNanos = 0 } = head;
  if (timeMicros < lowRange || timeMicros > Number.MAX_SAFE_INTEGER) {
    const bytes: number[] = [];
    writeVarint(bytes, toZigzag(head.timeNanos));
    for (const byte of bytes) {
      out.byte(byte);
    }
    return;
  }
  // The value exceeds 2^53, but without its lowest 14 bits it is exact.
  const high = Math.floor(timeMicros / lowRange);
  const low = (timeMicros - high * lowRange) * zigzagPerMicro + 2 * restNanos;
  out.byte((low & 0x7f) | 0x80);
  out.byte(((low >> 7) & 0x7f) | 0x80);
  out.number(high * zigzagPerMicro + (low >> 14));
}
