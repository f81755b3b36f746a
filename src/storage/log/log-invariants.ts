// Checks what a segmented log relies on when it writes a batch. The assertions take constant time
// and always run. The audit visits every segment and record, so only simulations run it. It reads
// no file, and thus does not change their course.

import { assert, required } from "../../base/assert.ts";
import type { Segment } from "../segment/segment.ts";
import { headerBytes } from "../segment/segment-header.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { LogSync } from "./log-sync.ts";
import { fieldOffset, readUint64, recordKind } from "./record.ts";
import type { RecordChecksum } from "./record-checksum.ts";

interface CheckedLog {
  readonly written: number;
  readonly durable: number;
  readonly synced: number;
  readonly list: SegmentList;
  readonly active: Segment;
  readonly liveBytes: number;
}

export function assertTickets(
  { written, durable, synced }: CheckedLog,
  flushed: number,
  isRelaxed: boolean,
): void {
  assert(synced <= flushed && durable <= flushed, "a change is durable before it was written");
  assert(flushed <= written, "a change was written before it was accepted");
  assert(isRelaxed || durable <= synced, "a change is durable before it was synced");
}

/**
 * The offset of the next batch must be the end of the last closed batch, or else the one that
 * `sync` has tracked on its own.
 */
export function assertAppendable(
  { active, list }: CheckedLog,
  isNew: boolean,
  sync: Pick<LogSync, "endsAt">,
  closedEnd: number | undefined,
): void {
  assert(active === list.last, "the active segment is not the last one");
  if (isNew) {
    const previous = list.segments.at(-2)?.lastNumber ?? -1;
    assert(active.number > previous, "a new segment would replace an existing one");
    assert(active.end === headerBytes, "a new segment already has records");
  } else {
    const { number, end } = active;
    const follows = closedEnd === undefined ? sync.endsAt(number, end) : closedEnd === end;
    assert(follows, "a batch does not follow the previous one");
  }
}

/** Call it before the file of a dropped or evicted segment is deleted. */
export function assertUnlisted({ list }: CheckedLog, { lastNumber }: Segment): void {
  assert(lastNumber < (list.segments[0]?.number ?? 0), "a segment in use would be deleted");
}

/**
 * A segment is dropped by its live count, which this compares with the owner's index. Damage can
 * falsify that count, so production does not assert it.
 */
export function auditDrop({ list }: CheckedLog, nextPresent: number): void {
  assert(
    nextPresent >= (list.segments[0]?.firstSequence ?? 0),
    "a dropped segment has a present message",
  );
}

/** `parts` are about to be appended to the active segment, which then ends at `end`. */
export function auditWrite(
  log: CheckedLog,
  parts: readonly Uint8Array[],
  end: number,
  checksum: RecordChecksum,
): void {
  auditSegments(log);
  auditRecords(log, parts, checksum);
  const table = required(log.active.table, "the active segment has no block table");
  for (let entry = 0, previous = headerBytes - 1; entry < table.count; entry++) {
    const offset = table.offsetOf(entry);
    assert(previous < offset && offset < end, "the blocks of a segment are out of order");
    previous = offset;
  }
}

function auditSegments({ list: { segments }, liveBytes }: CheckedLog): void {
  let previous: Segment | null = null;
  let sum = 0;
  for (const segment of segments) {
    assert(segment.number <= segment.lastNumber, "a segment covers no number");
    assert(previous === null || previous.lastNumber < segment.number, "segments are out of order");
    sum += segment.liveBytes;
    previous = segment;
  }
  assert(sum === liveBytes, "the live bytes of the log and of its segments differ");
}

function auditRecords(
  { active, list }: CheckedLog,
  parts: readonly Uint8Array[],
  checksum: RecordChecksum,
): void {
  let next = active.firstSequence;
  for (const part of parts) {
    const view = new DataView(part.buffer, part.byteOffset, part.length);
    const good = checksum.check(part, view, 0, part.length, list.reader.salt);
    assert(good === part.length, "a batch has a record that recovery would reject");
    for (let at = 0; at < part.length; at += view.getUint32(at, true)) {
      if (part[at + fieldOffset.kind] === recordKind.message) {
        const sequence = readUint64(view, at + fieldOffset.sequence);
        assert(sequence >= next, "the messages of a batch are out of order");
        next = sequence + 1;
      }
    }
  }
}
