// The end of a log whose owner is told everything again that it lacks. Behind the place that is surely durable, such a log ends
// where the first bytes are missing: what stands behind them would be taken for all that there was.

import type { Sealer } from "../crypto/sealing.ts";
import { type LogPosition, markAt } from "../log-tail.ts";
import { Segment } from "../segment/segment.ts";
import { headerBytes } from "../segment/segment-header.ts";
import { SegmentReader } from "../segment/segment-reader.ts";
import type { LogDeps } from "./log-deps.ts";
import { type FoundSegment, findSalt, findSegments } from "./log-files.ts";
import { walkRecords } from "./record-walk.ts";

const wholeLog: LogPosition = { segment: 0, place: 0 };

interface WalkedSegment {
  /** The last one in it that tells what is durable. */
  readonly mark: LogPosition | null;
  /** Where bytes are damaged, in order. */
  readonly damaged: readonly number[];
}

/** Gives where it was cut; null when it was not. Throws DiskError. */
export function truncateReplayableTail(
  deps: LogDeps,
  directory: string,
  sealer: Sealer | null,
): LogPosition | null {
  const found = deps.assets.mayBeUnsynced ? findSegments(deps, directory) : [];
  const salt = findSalt(deps, found);
  if (salt === null) {
    return null;
  }
  const reader = new SegmentReader(deps, sealer, salt);
  const walked: WalkedSegment[] = [];
  let durable: LogPosition | null = null;
  for (let at = found.length - 1; at >= 0 && !isBehind(found[at], durable); at--) {
    const segment = walk(deps, reader, found[at], found[at + 1]);
    walked.unshift(segment);
    durable ??= segment.mark;
  }
  const { segment, place } = durable ?? wholeLog;
  const unsure = found.slice(found.length - walked.length);
  for (const [index, file] of unsure.entries()) {
    const min = file.number === segment ? place : 0;
    const isNext = index === 0 || unsure[index - 1]?.lastNumber === file.number - 1;
    const end = isNext ? walked[index]?.damaged.find((from) => from >= min) : 0;
    if (end !== undefined) {
      cut(deps, directory, unsure.slice(index), end);
      return { segment: file.number, place: end };
    }
  }
  return null;
}

/** It is older than what is known to be durable. */
function isBehind(file: FoundSegment | undefined, durable: LogPosition | null): boolean {
  return file === undefined || (durable !== null && file.lastNumber < durable.segment);
}

function walk(
  deps: LogDeps,
  reader: SegmentReader,
  file: FoundSegment | undefined,
  next: FoundSegment | undefined,
): WalkedSegment {
  if (file === undefined || file.header === null) {
    return { mark: null, damaged: [0] };
  }
  const { header, size } = file;
  if (header.isCompacted) {
    // It was synced before it got its name, and the positions in marks refer to the file that it replaced.
    return { mark: null, damaged: [] };
  }
  const segment = new Segment({ ...file, isSealed: header.isSealed, firstSequence: 0 });
  const bytes = reader.bytes(segment, 0, size);
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const damaged: number[] = [];
  let mark: LogPosition | null = null;
  // What stands behind the records is a shortcut, and never synced.
  const known = next?.header?.previousEnd ?? 0;
  const range = { start: headerBytes, end: known > 0 ? Math.min(known, size) : size };
  const end = walkRecords(bytes, view, range, reader.salt, deps.checksum, {
    record: (outer, outerView, at) => {
      reader.each(outer, outerView, at, (inner, innerView, place) => {
        mark = markAt(inner, innerView, place) ?? mark;
      });
    },
    damaged: (_bytes, _view, from) => {
      damaged.push(from);
    },
  });
  if (end < known) {
    damaged.push(end);
  }
  return { mark, damaged };
}

/** The last ones first, and for good, before others get their names: a start in between finds the same end again. */
function cut(deps: LogDeps, directory: string, files: readonly FoundSegment[], end: number): void {
  const { disk } = deps;
  const [first, ...others] = files;
  for (const { path } of (end > headerBytes ? others : [...files]).reverse()) {
    deps.files.close(path);
    disk.remove(path);
  }
  disk.syncDirectoryNow(directory);
  if (first !== undefined && end > headerBytes) {
    const file = deps.files.file(first.path);
    file.truncate(end);
    file.syncNow();
  }
  deps.log.notice(
    `JetStream: ${first?.path} ends at ${end} after a power failure: later messages are replayed from the Raft log`,
  );
}
