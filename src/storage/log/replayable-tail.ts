// Truncates the unsynced tail of a log whose missing messages can be replayed from the Raft log.
// After the durable position, such a log must end at the first gap; otherwise the later records
// would suggest that nothing is missing.

import { assert } from "../../base/assert.ts";
import type { Gradual } from "../../base/gradual.ts";
import type { Sealer } from "../crypto/sealing.ts";
import { isBefore, type LogPosition, markAt } from "../log-tail.ts";
import { Segment } from "../segment/segment.ts";
import { headerBytes } from "../segment/segment-header.ts";
import { type RecordVisit, SegmentReader } from "../segment/segment-reader.ts";
import type { LogDeps } from "./log-deps.ts";
import { type FoundSegment, findSalt, findSegments } from "./log-files.ts";

const wholeLog: LogPosition = { segment: 0, offset: 0 };

interface WalkedSegment {
  /** The position in the segment's last sync marker. */
  readonly mark: LogPosition | null;
  /** The offsets of the damaged ranges, in order. */
  readonly damaged: readonly number[];
}

/** Returns the position at which the log was truncated, or null if it was not. Throws DiskError. */
export function* truncateReplayableTail(
  deps: LogDeps,
  directory: string,
  sealer: Sealer | null,
): Gradual<LogPosition | null> {
  const found = deps.assets.mayBeUnsynced ? findSegments(deps, directory) : [];
  const salt = findSalt(deps, found);
  if (salt === null) {
    return null;
  }
  const reader = new SegmentReader(deps, sealer, salt);
  const walked: WalkedSegment[] = [];
  let durable: LogPosition | null = null;
  for (let at = found.length - 1; at >= 0 && !isBehind(found[at], durable); at--) {
    const segment = yield* walk(reader, found[at], found[at + 1]);
    walked.unshift(segment);
    durable ??= segment.mark;
  }
  const { segment, offset } = durable ?? wholeLog;
  const unsure = found.slice(found.length - walked.length);
  // Only damage, such as a misdirected write, puts a marker before the segment that it names.
  const isMarkMisplaced = unsure.some((file, at) => (walked[at]?.mark?.segment ?? 0) > file.number);
  for (const [index, file] of unsure.entries()) {
    const min = file.number === segment ? offset : 0;
    const isNext = index === 0 || unsure[index - 1]?.lastNumber === file.number - 1;
    const end = isNext ? walked[index]?.damaged.find((from) => from >= min) : 0;
    if (end !== undefined) {
      assert(
        isMarkMisplaced ||
          !isBefore({ segment: file.lastNumber, offset: end }, { segment, offset }),
        "a log would be truncated before its durable position",
      );
      cut(deps, directory, unsure.slice(index), end);
      return { segment: file.number, offset: end };
    }
  }
  return null;
}

/** True if the file lies entirely before the durable position. */
function isBehind(file: FoundSegment | undefined, durable: LogPosition | null): boolean {
  return file === undefined || (durable !== null && file.lastNumber < durable.segment);
}

function* walk(
  reader: SegmentReader,
  file: FoundSegment | undefined,
  next: FoundSegment | undefined,
): Gradual<WalkedSegment> {
  if (file === undefined || file.header === null) {
    return { mark: null, damaged: [0] };
  }
  const { header, size } = file;
  if (header.isCompacted) {
    // A compacted file was synced before it was renamed, and the positions in sync markers refer to
    // the file that it replaced.
    return { mark: null, damaged: [] };
  }
  const segment = new Segment({ ...file, isSealed: header.isSealed, firstSequence: 0 });
  const damaged: number[] = [];
  let mark: LogPosition | null = null;
  // Exclude the footer, which is disposable and never synced.
  const known = next?.header?.previousEnd ?? 0;
  let origin = 0;
  const visit: RecordVisit = (bytes, view, at) => {
    mark = markAt(bytes, view, at) ?? mark;
  };
  const { end } = yield* reader.scan(
    segment,
    headerBytes,
    known > 0 ? Math.min(known, size) : size,
    {
      moved: (offset) => {
        origin = offset;
      },
      record: (bytes, view, at) => reader.each(bytes, view, at, visit),
      damaged: (_bytes, _view, from) => damaged.push(origin + from),
    },
  );
  if (end < known) {
    damaged.push(end);
  }
  return { mark, damaged };
}

/**
 * Deletes the later segments first, durably and before their names are reused, so that a restart in
 * between finds the same end.
 */
function cut(deps: LogDeps, directory: string, files: readonly FoundSegment[], end: number): void {
  const [first, ...others] = files;
  for (const { path } of (end > headerBytes ? others : [...files]).reverse()) {
    deps.files.remove(path);
  }
  deps.disk.syncDirectoryNow(directory);
  if (first !== undefined && end > headerBytes) {
    deps.files.truncateNow(first.path, end);
  }
  deps.log.notice(
    `JetStream: ${first?.path} ends at ${end} after a power failure: later messages are replayed from the Raft log`,
  );
}
