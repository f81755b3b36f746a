// Encodes and decodes the footer of a finished segment. It lists the segment's blocks and
// tombstones, so that lookups and recovery need not read the whole file. It is only an
// optimization: without it, the records are scanned.
//
// The footer is a record of kind `footer`. Its sequence is the segment's last one, its timeMicros
// is the segment's highest `removedBelow`, and this is its body:
//
//    number of blocks (u32); for each: first sequence (u64), file offset (u64)
//    number of tombstone runs (u32); for each: first and last sequence (u64 each)
//    for each stored page of heads: first sequence (u64), sequences (u32), record length (u32)
//    length of the record (u32)

import { assert } from "../../base/assert.ts";
import type { Gradual } from "../../base/gradual.ts";
import { SequenceSet } from "../../base/sequence-set.ts";
import {
  checksumBytes,
  fieldOffset,
  readUint64,
  recordKind,
  recordOverhead,
  writeChange,
  writeUint64,
} from "../log/record.ts";
import type { RecordChecksum } from "../log/record-checksum.ts";
import { SegmentTable, type StoredPage } from "./segment-table.ts";

export interface SegmentFooter {
  readonly table: SegmentTable;
  readonly removed: SequenceSet;
  readonly removedBelow: number;
  /** 0 if the segment has no messages. */
  readonly lastSequence: number;
}

/**
 * The footer ends the file, and its last fields are its length and checksum, so it can be located
 * from the end.
 */
export const footerTailBytes: number = 4 + checksumBytes;
const pairBytes = 16;
const runsPerStep = 16_384;

/** The footer must not change until it is encoded. */
export function* encodeFooter(
  footer: SegmentFooter,
  salt: bigint,
  checksum: RecordChecksum,
): Gradual<Uint8Array> {
  const { table, removed } = footer;
  const lengthWith = (count: number): number =>
    recordOverhead + (table.count + count + table.heads.length) * pairBytes + 12;
  const bytes = new Uint8Array(lengthWith(removed.maxRunCount));
  const view = new DataView(bytes.buffer);
  let at: number = fieldOffset.content;
  view.setUint32(at, table.count, true);
  at += 4;
  for (let entry = 0; entry < table.count; entry++) {
    assert(table.offsetOf(entry) >= 0, "a footer lists a block that was never written");
    writeUint64(view, at, table.firstOf(entry));
    writeUint64(view, at + 8, table.offsetOf(entry));
    at += pairBytes;
  }
  const runsAt = at + 4;
  at = runsAt;
  for (let from = 0, stepEnd = at; at === stepEnd;) {
    stepEnd += runsPerStep * pairBytes;
    removed.eachRun((first, last) => {
      writeUint64(view, at, first);
      writeUint64(view, at + 8, last);
      at += pairBytes;
      from = last + 1;
      return at < stepEnd;
    }, from);
    if (at === stepEnd) {
      yield;
    }
  }
  const runs = (at - runsAt) / pairBytes;
  const length = lengthWith(runs);
  writeChange(bytes, view, 0, length, recordKind.footer, footer.lastSequence, footer.removedBelow);
  view.setUint32(runsAt - 4, runs, true);
  for (const page of table.heads) {
    writeUint64(view, at, page.first);
    view.setUint32(at + 8, page.end - page.first, true);
    view.setUint32(at + 12, page.length, true);
    at += pairBytes;
  }
  view.setUint32(at, length, true);
  checksum.seal(bytes, view, 0, length, salt);
  return bytes.subarray(0, length);
}

/**
 * Decodes a verified record, whose bytes must not change while the result is used. `end` is the
 * offset at which the preceding records end. Returns null if it is not a footer.
 */
export function decodeFooter(bytes: Uint8Array, end: number): SegmentFooter | null {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const length = view.getUint32(bytes.length - footerTailBytes, true);
  if (bytes[fieldOffset.kind] !== recordKind.footer || length !== bytes.length) {
    return null;
  }
  const table = new SegmentTable();
  let at: number = fieldOffset.content;
  const blocks = view.getUint32(at, true);
  at += 4;
  for (let entry = 0; entry < blocks; entry++) {
    table.add(readUint64(view, at), readUint64(view, at + 8));
    at += pairBytes;
  }
  table.heads = decodePages(view, at + 4 + view.getUint32(at, true) * pairBytes, end);
  table.end = table.heads[0]?.offset ?? end;
  let removed: SequenceSet | null = null;
  return {
    table,
    // Most callers need only the table.
    get removed(): SequenceSet {
      removed ??= decodeRuns(view, at);
      return removed;
    },
    removedBelow: readUint64(view, fieldOffset.timeMicros),
    lastSequence: readUint64(view, fieldOffset.sequence),
  };
}

function decodePages(view: DataView, start: number, footerOffset: number): StoredPage[] {
  const pages: StoredPage[] = [];
  let offset = footerOffset;
  for (let at = view.byteLength - footerTailBytes - pairBytes; at >= start; at -= pairBytes) {
    const first = readUint64(view, at);
    const length = view.getUint32(at + 12, true);
    offset -= length;
    pages.push({ first, end: first + view.getUint32(at + 8, true), offset, length });
  }
  return pages.reverse();
}

function decodeRuns(view: DataView, start: number): SequenceSet {
  const removed = new SequenceSet();
  const end = start + 4 + view.getUint32(start, true) * pairBytes;
  for (let at = start + 4; at < end; at += pairBytes) {
    removed.addRange(readUint64(view, at), readUint64(view, at + 8));
  }
  return removed;
}
