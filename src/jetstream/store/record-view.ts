// Decodes a log record as a message.

import type { Block } from "../../storage/block/block.ts";
import {
  backUnknown,
  checksumBytes,
  fieldOffset,
  readMicros,
  readUint64,
  recordKind,
} from "../../storage/log/record.ts";
import { unknownNeighbour } from "./message-index.ts";
import type { MessageView } from "./message-view.ts";

/**
 * Fills a view from a verified record. Its lengths are below 2^31, and are read as signed so that the JIT keeps them as integers.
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

/**
 * Returns the previous sequence on the subject when the record was written: 0 if none, `unknownNeighbour` if unknown or too far
 * away.
 */
export function backPointer(view: DataView, at: number, sequence: number): number {
  const back = view.getInt32(at + fieldOffset.back, true);
  return back === backUnknown
    ? unknownNeighbour
    : back && sequence - (back < 0 ? back >>> 0 : back);
}

/** Returns the offset of the message's record in the block, or -1 if it is missing or erased. */
export function messageAt(block: Block | null, sequence: number): number {
  const at = block?.find(sequence) ?? -1;
  return at >= 0 && block?.bytes[at + fieldOffset.kind] === recordKind.message ? at : -1;
}
