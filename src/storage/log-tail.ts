// The end of a log that may never have reached the disk, though it can be read: everything behind the place that the last
// mark calls durable. It is written again.

import type { LogDeps } from "./log/log-deps.ts";
import { fieldOffset, readUint64, recordKind } from "./log/record.ts";
import { walkRecords } from "./log/record-walk.ts";
import type { Segment } from "./segment/segment.ts";
import { headerBytes } from "./segment/segment-header.ts";
import type { SegmentList } from "./segment/segment-list.ts";

/** All before it is durable. */
export interface LogPosition {
  readonly segment: number;
  readonly place: number;
}

export interface RewrittenTail extends LogPosition {
  /** Yet to be synced. */
  readonly paths: readonly string[];
}

/**
 * `mark` is what the last one in the last segment says, if there is any; `known` is surely durable. Null: there is no such
 * end. Throws DiskError.
 */
export function rewriteTail(
  deps: LogDeps,
  list: SegmentList,
  mark: LogPosition | null,
  known: LogPosition,
): RewrittenTail | null {
  if (!deps.assets.mayBeUnsynced) {
    return null;
  }
  const found = mark ?? markBefore(deps, list, known);
  const durable = found === null || isBefore(found, known) ? known : found;
  const paths: string[] = [];
  for (const { number, path, end } of list.segments) {
    const { place } = durable;
    // The header comes with the first record.
    const from = number === durable.segment && place > headerBytes ? place : 0;
    if (number >= durable.segment && from < end) {
      deps.rewriting.rewrite(path, from, end);
      paths.push(path);
    }
  }
  return paths.length === 0 ? null : { ...durable, paths };
}

/** A log that is seldom synced may have finished whole segments since it last knew what is durable. */
function markBefore(deps: LogDeps, list: SegmentList, known: LogPosition): LogPosition | null {
  const before = list.segments.filter(({ number }) => number > known.segment).slice(0, -1);
  for (const segment of before.reverse()) {
    const mark = lastMark(deps, list, segment);
    if (mark !== null) {
      return mark;
    }
  }
  return null;
}

function lastMark(
  { checksum }: LogDeps,
  { reader }: SegmentList,
  segment: Segment,
): LogPosition | null {
  let mark: LogPosition | null = null;
  const bytes = reader.bytes(segment, 0, segment.end);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const range = { start: headerBytes, end: bytes.length };
  walkRecords(bytes, view, range, reader.salt, checksum, {
    record: (outer, outerView, at) => {
      reader.each(outer, outerView, at, (inner, innerView, place) => {
        mark = markAt(inner, innerView, place) ?? mark;
      });
    },
    damaged: () => undefined,
  });
  return mark;
}

/** What a record says, if it is a mark. */
export function markAt(bytes: Uint8Array, view: DataView, at: number): LogPosition | null {
  return bytes[at + fieldOffset.kind] === recordKind.mark
    ? {
        segment: readUint64(view, at + fieldOffset.sequence),
        place: readUint64(view, at + fieldOffset.timeMicros),
      }
    : null;
}

export function isBefore(one: LogPosition, other: LogPosition): boolean {
  return one.segment === other.segment ? one.place < other.place : one.segment < other.segment;
}
