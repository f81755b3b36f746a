// Decodes a log record as a message.

import type { Block } from "../../../storage/block/block.ts";
import {
  backUnknown,
  checksumBytes,
  fieldOffset,
  readMicros,
  readUint64,
  recordKind,
  recordOverhead,
} from "../../../storage/log/record.ts";
import type { RecordHead } from "../../../storage/segment/head-page.ts";
import type { MessageView } from "../message-view.ts";
import { unknownNeighbour } from "./message-index.ts";

/**
 * Fills a view from a verified record. Its lengths are below 2^31, and are read as signed so that
 * the JIT keeps them as integers.
 */
export function fillView(into: MessageView, bytes: Uint8Array, view: DataView, at: number): void {
  const subjectLength = view.getUint16(at + fieldOffset.subjectLength, true);
  const headerLength = view.getInt32(at + fieldOffset.headerLength, true);
  const headerStart = at + fieldOffset.content + subjectLength;
  const bodyStart = headerStart + headerLength;
  into.sequence = readUint64(view, at + fieldOffset.sequence);
  into.timeMicros = readMicros(view, at + fieldOffset.timeMicros);
  into.restNanos = view.getUint16(at + fieldOffset.restNanos, true);
  into.bytes = bytes;
  into.subjectStart = at + fieldOffset.content;
  into.subjectLength = subjectLength;
  into.headerStart = headerStart;
  into.headerLength = headerLength;
  into.bodyStart = bodyStart;
  into.bodyLength = at + view.getInt32(at, true) - checksumBytes - bodyStart;
  into.expiresMicros = readUint64(view, at + fieldOffset.expiresMicros);
}

/** Fills a view with everything but the headers and the body. */
export function fillViewFromHead(into: MessageView, head: RecordHead): void {
  const { subjectStart, subjectLength, headerLength } = head;
  into.sequence = head.sequence;
  into.timeMicros = head.timeMicros;
  into.restNanos = head.restNanos;
  into.bytes = head.bytes;
  into.subjectStart = subjectStart;
  into.subjectLength = subjectLength;
  into.headerStart = subjectStart + subjectLength;
  into.headerLength = headerLength;
  into.bodyStart = into.headerStart + headerLength;
  into.bodyLength = head.length - recordOverhead - subjectLength - headerLength;
  into.expiresMicros = head.expiresMicros;
  into.recordsEnd = 0;
}

/**
 * Returns the previous sequence on the subject when the record was written: 0 if none,
 * `unknownNeighbour` if unknown or too far away.
 */
export function backPointer(view: DataView, at: number, sequence: number): number {
  return sequenceBack(sequence, view.getInt32(at + fieldOffset.back, true));
}

/** Like `backPointer`, for the value of the record's field. */
export function sequenceBack(sequence: number, back: number): number {
  return back === backUnknown
    ? unknownNeighbour
    : back && sequence - (back < 0 ? back >>> 0 : back);
}

/** Returns the offset of the message's record in the block, or -1 if it is missing or erased. */
export function messageAt(block: Block | null, sequence: number): number {
  const at = block?.find(sequence) ?? -1;
  return at >= 0 && block?.bytes[at + fieldOffset.kind] === recordKind.message ? at : -1;
}
