// Rewrites the tail of a log after an unclean shutdown. Data after the position in the last sync
// marker may be readable from the page cache without ever having reached the disk.

import type { LogDeps } from "./log/log-deps.ts";
import { fieldOffset, readUint64, recordKind } from "./log/record.ts";
import { headerBytes } from "./segment/segment-header.ts";
import type { SegmentList } from "./segment/segment-list.ts";

/** A segment number and a byte offset in that segment. */
export interface LogPosition {
  readonly segment: number;
  readonly offset: number;
}

export interface RewrittenTail extends LogPosition {
  /** The rewritten files, which still have to be synced. */
  readonly paths: readonly string[];
}

/**
 * `mark` is the position in the last segment's last sync marker, if any; the log is certainly
 * durable up to `known`. Returns null if nothing had to be rewritten. Throws DiskError.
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
  const found = mark ?? markBefore(list, known);
  const durable = found === null || isBefore(found, known) ? known : found;
  const paths: string[] = [];
  for (const { number, path, end } of list.segments) {
    const { offset } = durable;
    // The header is written with the first record, so it may be unsynced too.
    const from = number === durable.segment && offset > headerBytes ? offset : 0;
    if (number >= durable.segment && from < end) {
      deps.rewriting.rewrite(path, from, end);
      paths.push(path);
    }
  }
  return paths.length === 0 ? null : { ...durable, paths };
}

/**
 * Finds the last sync marker in the earlier segments. A log that is rarely synced can fill whole
 * segments without writing one.
 */
function markBefore({ segments, reader }: SegmentList, known: LogPosition): LogPosition | null {
  const before = segments.filter(({ number }) => number > known.segment).slice(0, -1);
  for (const segment of before.reverse()) {
    let mark: LogPosition | null = null;
    reader.walkOpened(reader.bytes(segment, 0, segment.end), headerBytes, (bytes, view, at) => {
      mark = markAt(bytes, view, at) ?? mark;
    });
    if (mark !== null) {
      return mark;
    }
  }
  return null;
}

/** Returns the durable position in a sync marker, or null for any other record. */
export function markAt(bytes: Uint8Array, view: DataView, at: number): LogPosition | null {
  return bytes[at + fieldOffset.kind] === recordKind.mark
    ? {
        segment: readUint64(view, at + fieldOffset.sequence),
        offset: readUint64(view, at + fieldOffset.timeMicros),
      }
    : null;
}

export function isBefore(one: LogPosition, other: LogPosition): boolean {
  return one.segment === other.segment ? one.offset < other.offset : one.segment < other.segment;
}
