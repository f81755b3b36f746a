// Recovers a log from disk: finds its segments, the real end of the last one, the live messages and
// any damage. It truncates only an unacknowledged tail, and never deletes damaged data.

import { assert } from "../../base/assert.ts";
import type { Gradual } from "../../base/gradual.ts";
import { SequenceSet } from "../../base/sequence-set.ts";
import type { Sealer } from "../crypto/sealing.ts";
import { type LogPosition, markAt, type RewrittenTail, rewriteTail } from "../log-tail.ts";
import type { RecoveryProgress } from "../recovery-progress.ts";
import { headerOf, Segment } from "../segment/segment.ts";
import { decodeFooter } from "../segment/segment-footer.ts";
import { headerBytes } from "../segment/segment-header.ts";
import { SegmentList } from "../segment/segment-list.ts";
import { type RecordVisit, SegmentReader } from "../segment/segment-reader.ts";
import { SegmentTable, TableBuilder } from "../segment/segment-table.ts";
import type { LogDeps } from "./log-deps.ts";
import { type FoundSegment, findSalt, findSegments } from "./log-files.ts";
import { LogWalk, type RecoveryVisitor, type WalkRules } from "./log-walk.ts";
import { fieldOffset, readUint64, recordKind, recordOverhead, relaxedMark } from "./record.ts";
import { newSalt, type RecordChecksum } from "./record-checksum.ts";
import type { RecordVisitor } from "./record-walk.ts";
import { type ByteRange, isTorn } from "./torn.ts";

/** A segment's state at the time of a checkpoint. */
export interface SegmentSummary {
  readonly number: number;
  readonly lastNumber: number;
  readonly isSealed: boolean;
  readonly firstSequence: number;
  readonly lastSequence: number;
  readonly end: number;
  readonly live: number;
  readonly liveBytes: number;
}

/**
 * The state of a log up to offset `offset` in `segment`. Recovery does not scan the records before
 * that position.
 */
export interface LogCheckpoint {
  readonly salt: bigint;
  readonly segment: number;
  readonly offset: number;
  readonly nextSequence: number;
  readonly segments: readonly SegmentSummary[];
  /** The block table and tombstones of `segment`, up to `offset`. */
  readonly table: SegmentTable;
  readonly removed: SequenceSet;
  readonly removedBelow: number;
}

/** What the owner of a log has saved about the messages that it keeps elsewhere. */
export interface SavedHead {
  /** The records of the messages below this sequence are ignored. */
  readonly firstLocalSequence: number;
  /** The segments with lower numbers were deleted on purpose. */
  readonly firstSegment: number;
  /** The removals whose tombstones may have been in those segments. */
  readonly removed: SequenceSet;
  readonly firstSequence: number;
}

export interface RecoveryOptions extends Pick<WalkRules, "kept" | "isReplicated"> {
  readonly deps: LogDeps;
  readonly directory: string;
  readonly sealer: Sealer | null;
  readonly checkpoint: LogCheckpoint | null;
  readonly head: SavedHead | null;
  /** The tag of a message that must be followed by another, as in an unfinished atomic batch. */
  readonly openTag: number;
  /** The first sequence, if the log has no files yet. */
  readonly firstSequence: number;
  /** True if writes are acknowledged without waiting for a sync. */
  readonly isRelaxed: boolean;
  readonly progress: RecoveryProgress;
}

export class LogRecovery {
  readonly list: SegmentList;
  /** Null unless it fits the files. Only the records after it are scanned. */
  readonly checkpoint: LogCheckpoint | null;
  readonly #options: RecoveryOptions;
  readonly #reader: SegmentReader;
  readonly #removals: Removals = new Removals();
  /** The segments to scan, each with its starting offset. */
  readonly #walked: { readonly segment: Segment; readonly from: number }[] = [];
  /** The first sequence recorded in the log. The one in the options applies only to a new log. */
  readonly firstSequence: number;
  /** The number of bytes that are missing or damaged. */
  damagedBytes = 0;
  walkedBytes = 0;
  /** The part of the log that may not be on disk; null if all of it is. */
  tail: RewrittenTail | null = null;

  /** Finds the segments. `gather` must be called next. Throws DiskError. */
  constructor(options: RecoveryOptions) {
    this.#options = options;
    const { deps, directory, sealer, checkpoint } = options;
    const found = findSegments(deps, directory);
    const salt = findSalt(deps, found) ?? checkpoint?.salt ?? newSalt(deps.random);
    this.#reader = new SegmentReader(deps, sealer, salt);
    this.list = new SegmentList([], this.#reader);
    this.firstSequence = found[0]?.header?.firstSequence ?? options.firstSequence;
    this.checkpoint = checkpoint !== null && this.#fits(checkpoint, found) ? checkpoint : null;
    this.#makeSegments(found, this.checkpoint);
  }

  get removed(): SequenceSet {
    return this.#removals.removed;
  }

  get removedBelow(): number {
    return this.#removals.below;
  }

  /**
   * True if the sequence belongs to a compacted segment, where an absent message was removed.
   * Damage there is detected by the scan.
   */
  isCompacted(sequence: number): boolean {
    return this.list.segmentOf(sequence)?.isCompacted === true;
  }

  /** Passes the live messages to the visitor, and returns the next sequence. Throws DiskError. */
  *replay(visitor: RecoveryVisitor): Gradual<number> {
    const firstLocal = this.#options.head?.firstLocalSequence ?? 0;
    const start = Math.max(this.checkpoint?.nextSequence ?? this.firstSequence, firstLocal);
    const { removed, below } = this.#removals;
    const { kept, isReplicated } = this.#options;
    const rules = { removed, removedBelow: below, kept, isReplicated };
    const walk = new LogWalk(this.#reader, rules, start, visitor);
    const total = this.#walked.reduce((sum, { segment, from }) => sum + segment.end - from, 0);
    for (const { segment, from } of this.#walked) {
      this.#options.progress.note("scanning its messages", this.walkedBytes, total);
      if (from === headerBytes) {
        walk.enter(segment);
      } else {
        walk.resume(segment);
      }
      yield* this.#reader.scan(segment, from, segment.end, walk);
      this.walkedBytes += segment.end - from;
    }
    walk.end();
    this.damagedBytes += walk.damagedBytes;
    return Math.max(walk.nextSequence, below);
  }

  /**
   * Whether the files are the segments that the checkpoint lists, or compacted versions of them.
   */
  #fits(checkpoint: LogCheckpoint, found: readonly FoundSegment[]): boolean {
    const { salt, segment, offset } = checkpoint;
    const isSalt = salt === this.#reader.salt;
    const last = found.find(({ number }) => number === segment);
    if (!isSalt || last === undefined || last.size < offset || last.header === null) {
      return false;
    }
    const firstSegment = this.#options.head?.firstSegment ?? 0;
    return (
      !last.header.isCompacted &&
      checkpoint.segments.every(
        (summary) =>
          summary.number >= segment || summary.number < firstSegment || isThere(summary, found),
      )
    );
  }

  #makeSegments(found: readonly FoundSegment[], checkpoint: LogCheckpoint | null): void {
    for (const [index, file] of found.entries()) {
      const known = checkpoint?.segments.filter(
        ({ number }) => number >= file.number && number <= file.lastNumber,
      );
      if (checkpoint !== null && file.number < checkpoint.segment && known !== undefined) {
        this.list.add(knownSegment(file, known));
      } else if (this.#isUnfinished(file)) {
        this.#removeUnfinished(file);
      } else if (file.header === null && this.#firstIn(file) === 0) {
        this.#setAside(file);
      } else {
        const segment = this.#newSegment(file);
        const isKnown = checkpoint !== null && file.number === checkpoint.segment;
        this.#limit(segment, file, found[index + 1]);
        this.#walked.push({ segment, from: isKnown ? checkpoint.offset : headerBytes });
        const summary = isKnown ? known?.[0] : undefined;
        segment.live = summary?.live ?? 0;
        segment.liveBytes = summary?.liveBytes ?? 0;
        segment.lastSequence = summary?.lastSequence ?? 0;
      }
    }
  }

  #newSegment(file: FoundSegment): Segment {
    const { header, number, lastNumber, path } = file;
    const segment = new Segment({
      number,
      lastNumber,
      path,
      isSealed: header?.isSealed ?? this.#options.sealer !== null,
      firstSequence: header?.nextSequence ?? this.#firstIn(file),
    });
    this.list.add(segment);
    segment.isCompacted = header?.isCompacted === true;
    if (header === null && this.#isHeaderMissing(path)) {
      this.#writeMissingHeader(segment);
    }
    return segment;
  }

  /**
   * Sets an upper bound on the end of the segment's records, from its file size and the next
   * segment's header.
   */
  #limit(segment: Segment, file: FoundSegment, next: FoundSegment | undefined): void {
    segment.end = file.size;
    const ends = next?.header?.previousEnd ?? 0;
    if (ends > 0 && file.header?.isCompacted === false && next?.number === segment.number + 1) {
      segment.end = Math.min(file.size, ends);
      this.damagedBytes += Math.max(0, ends - file.size);
    }
  }

  /**
   * Collects all tombstones before the replay, so that removed messages never reach the visitor.
   * Throws DiskError.
   */
  *gather(): Gradual<void> {
    const { head, progress } = this.#options;
    for (const [index, { segment, from }] of this.#walked.entries()) {
      progress.note("reading its removals", index, this.#walked.length);
      const isLast = segment === this.list.last;
      if (isLast) {
        yield* this.#recoverTail(segment, from);
      }
      const footer = isLast || from > headerBytes ? null : this.#reader.footer(segment);
      if (footer !== null) {
        segment.removed = footer.removed;
        segment.removedBelow = footer.removedBelow;
        segment.end = footer.table.end;
        this.#reader.keepTable(segment, footer.table);
      } else {
        yield* this.#walkTombstones(segment, from);
      }
      this.#removals.addAll(segment.removed, segment.removedBelow);
      yield;
    }
    if (head !== null) {
      const { removed, firstSequence } = head;
      this.#removals.addAll(
        removed,
        firstSequence > this.#options.firstSequence ? firstSequence : 0,
      );
    }
  }

  /** Scans a segment without a footer for its tombstones, and builds its block table. */
  *#walkTombstones(segment: Segment, from: number): Gradual<void> {
    const own = new Removals();
    const { checkpoint } = this.#options;
    const isKnown = from > headerBytes && checkpoint !== null;
    const builder = new TableBuilder(
      isKnown ? checkpoint.table : new SegmentTable(),
      isKnown ? checkpoint.nextSequence : segment.firstSequence,
      from,
    );
    if (isKnown) {
      own.addAll(checkpoint.removed, checkpoint.removedBelow);
    }
    const note: RecordVisit = (bytes, view, at) => own.note(bytes, view, at);
    yield* this.#reader.scan(segment, from, segment.end, {
      moved: (origin) => builder.moved(origin),
      record: (bytes, view, at) => {
        builder.record(bytes, view, at);
        this.#reader.each(bytes, view, at, note);
      },
      damaged: (bytes, view, at) => builder.damaged(bytes, view, at),
    });
    segment.removed = own.removed;
    segment.removedBelow = own.below;
    builder.table.end = segment.end;
    if (segment === this.list.last) {
      segment.table = builder.table;
    } else {
      this.#reader.keepTable(segment, builder.table);
    }
  }

  /** Truncates the last segment at the start of any unfinished write. */
  *#recoverTail(segment: Segment, from: number): Gradual<void> {
    const inspector = new TailInspector(segment.number, this.#reader, this.#options, from);
    const { deps } = this.#options;
    const scanned = yield* this.#reader.scan(segment, from, segment.end, inspector);
    const cut = inspector.cut(scanned.rest, deps.checksum);
    const end = cut < 0 ? scanned.end : cut;
    if (cut >= 0) {
      deps.log.warn(
        `JetStream: ${segment.path}: truncating the last ${segment.end - cut} bytes, which were never acknowledged`,
      );
    }
    if (end < segment.end) {
      assert(segment === this.list.last, "a segment before the last one would be truncated");
      assert(end >= from, "a segment's header or checkpointed records would be truncated");
      deps.files.truncateNow(segment.path, end);
    }
    segment.end = end;
    const known = this.checkpoint ?? { segment: 0, offset: 0 };
    this.tail = rewriteTail(deps, this.list, inspector.mark, known);
  }

  /**
   * Returns the first message sequence in a segment whose header is unreadable, or 0 if it has no
   * messages.
   */
  #firstIn(file: FoundSegment): number {
    let first = 0;
    const segment = new Segment({ ...file, isSealed: false, firstSequence: 0 });
    this.#reader.walkOpened(
      this.#reader.bytes(segment, headerBytes, file.size),
      0,
      (bytes, view, at) => {
        if (first === 0 && bytes[at + fieldOffset.kind] === recordKind.message) {
          first = readUint64(view, at + fieldOffset.sequence);
        }
      },
    );
    return first;
  }

  /**
   * True for a file whose creation was interrupted by a power failure before its first sector was
   * written.
   */
  #isUnfinished(file: FoundSegment): boolean {
    if (file.header !== null || file.size < headerBytes) {
      return file.header === null;
    }
    const isWanted = this.#options.isRelaxed && this.#firstIn(file) > 0;
    return !isWanted && this.#isHeaderMissing(file.path);
  }

  #isHeaderMissing(path: string): boolean {
    const bytes = new Uint8Array(headerBytes);
    this.#options.deps.files.read(path, bytes, 0, headerBytes, 0);
    return bytes.every((byte) => byte === 0);
  }

  /**
   * Writes a header that never reached the disk although later messages did. Without its salt, they
   * could become unreadable.
   */
  #writeMissingHeader(segment: Segment): void {
    const { checksum, files } = this.#options.deps;
    const log = { salt: this.#reader.salt, firstSequence: this.firstSequence, previousEnd: 0 };
    const header = headerOf(segment, log, checksum);
    const file = files.file(segment.path);
    file.write(header, 0, headerBytes, 0);
    file.syncNow();
  }

  /** Deletes an unfinished file. Nothing in it was acknowledged. */
  #removeUnfinished(file: FoundSegment): void {
    const { files, log } = this.#options.deps;
    files.remove(file.path);
    const what = `JetStream: removing ${file.path}, whose creation was never completed`;
    if (file.size === 0 && !this.#options.isRelaxed) {
      // An empty file is normal if the process was killed between creating and writing it. No data
      // was lost.
      log.notice(what);
    } else {
      log.warn(what);
    }
  }

  /** Renames a segment file that has no readable data to `*.damaged`. */
  #setAside(file: FoundSegment): void {
    const { disk, files, log } = this.#options.deps;
    files.close(file.path);
    disk.rename(file.path, `${file.path}.damaged`);
    log.warn(`JetStream: ${file.path} contains no readable data and was set aside`);
    this.damagedBytes += Math.max(0, file.size - headerBytes);
  }
}

function isThere(summary: SegmentSummary, found: readonly FoundSegment[]): boolean {
  return found.some(
    ({ number, lastNumber, size, header }) =>
      number <= summary.number &&
      summary.number <= lastNumber &&
      header !== null &&
      (header.isCompacted || size >= summary.end),
  );
}

/** Builds a segment from the checkpoint's summaries of the segments that the file covers. */
function knownSegment(file: FoundSegment, known: readonly SegmentSummary[]): Segment {
  const { number, lastNumber, path, header, size } = file;
  const [first] = known;
  const last = known.at(-1);
  const segment = new Segment({
    number,
    lastNumber,
    path,
    isSealed: header?.isSealed ?? false,
    firstSequence: first?.firstSequence ?? header?.nextSequence ?? 0,
  });
  segment.lastSequence = last?.lastSequence ?? 0;
  segment.live = known.reduce((sum, summary) => sum + summary.live, 0);
  segment.liveBytes = known.reduce((sum, summary) => sum + summary.liveBytes, 0);
  segment.isCompacted = header?.isCompacted === true;
  segment.end = segment.isCompacted ? size : (last?.end ?? size);
  return segment;
}

/**
 * Accumulates tombstones into a set of removed sequences and a sequence below which all messages
 * are removed.
 */
class Removals {
  readonly removed: SequenceSet = new SequenceSet();
  below = 0;

  /** Adds the removals in a record. Records without tombstones are ignored. */
  note(bytes: Uint8Array, view: DataView, at: number): void {
    const kind = bytes[at + fieldOffset.kind];
    const sequence = readUint64(view, at + fieldOffset.sequence);
    if (kind === recordKind.removed) {
      this.removed.addRange(sequence, readUint64(view, at + fieldOffset.timeMicros));
    } else if (kind === recordKind.removedBelow) {
      this.below = Math.max(this.below, sequence);
    } else if (kind === recordKind.footer) {
      // A footer repeats its segment's tombstones, which may have become unreadable.
      const end = at + view.getUint32(at + fieldOffset.length, true);
      const footer = decodeFooter(bytes.subarray(at, end), at);
      this.addAll(footer?.removed ?? null, footer?.removedBelow ?? 0);
    }
  }

  addAll(removed: SequenceSet | null, below: number): void {
    removed?.eachRun((first, last) => {
      this.removed.addRange(first, last);
      return true;
    });
    this.below = Math.max(this.below, below);
  }
}

interface DamagedStretch extends ByteRange {
  /**
   * The file offset of the unfinished atomic batch that precedes this range, or -1 if there is
   * none.
   */
  readonly openStart: number;
}

/**
 * Finds the real end of a log. After a power failure, any parts of the batch in flight may be on
 * disk; that batch was never acknowledged and is truncated. Damage to data that was completely
 * written is different, and is never truncated.
 */
class TailInspector implements RecordVisitor {
  readonly #segment: number;
  readonly #reader: SegmentReader;
  readonly #openTag: number;
  /**
   * The file offsets of the start of the scan, of the bytes being visited, and of the current
   * record or frame.
   */
  readonly #start: number;
  #origin: number;
  #outer = 0;
  readonly #visitInner: RecordVisit = (bytes, view, at) => this.#inner(bytes, view, at);
  readonly #damaged: DamagedStretch[] = [];
  /** The position in the last sync marker, or null if there is none. */
  mark: LogPosition | null = null;
  /** Everything before this offset was durable. */
  #durablePosition: number;
  /** The mode in the last sync marker, or the log's current mode until one is found. */
  #isRelaxed: boolean;
  #openStart = -1;
  /**
   * The file offsets of an atomic batch that is interrupted by damage, and of that damage; -1 if
   * there is none.
   */
  #brokenStart = -1;
  #brokenAt = -1;

  /**
   * A message with `openTag` must be followed by another. A run of such messages at the end of the
   * log is discarded.
   */
  constructor(
    segment: number,
    reader: SegmentReader,
    rules: { readonly openTag: number; readonly isRelaxed: boolean },
    origin: number,
  ) {
    this.#isRelaxed = rules.isRelaxed;
    this.#segment = segment;
    this.#reader = reader;
    this.#openTag = rules.openTag;
    this.#start = origin;
    this.#origin = origin;
    this.#durablePosition = origin;
  }

  moved(origin: number): void {
    this.#origin = origin;
  }

  record(bytes: Uint8Array, view: DataView, at: number): void {
    this.#outer = this.#origin + at;
    if (!this.#reader.each(bytes, view, at, this.#visitInner)) {
      this.damaged(bytes, view, at, at + view.getUint32(at, true));
    }
  }

  damaged(_bytes: Uint8Array, _view: DataView, from: number, to: number): void {
    const origin = this.#origin;
    this.#damaged.push({ from: origin + from, to: origin + to, openStart: this.#openStart });
    if (this.#openStart >= 0) {
      this.#brokenStart = this.#openStart;
      this.#brokenAt = origin + from;
    }
    this.#openStart = -1;
  }

  /**
   * Returns the file offset at which to truncate, or -1 to keep the whole file. `rest` is the end
   * of the scanned bytes.
   */
  cut(rest: Uint8Array, checksum: RecordChecksum): number {
    const origin = this.#origin;
    const isUnwritten = (stretch: ByteRange): boolean => {
      const [from, to] = [stretch.from - origin, stretch.to - origin];
      const isWhole = (): boolean =>
        checksum.isSoundButLength(rest.subarray(from, to), this.#reader.salt, recordOverhead);
      // A frame before `rest` has a valid checksum, so it was written completely although it cannot
      // be opened.
      return from >= 0 && isTorn(rest, { from, to }, origin, recordOverhead, isWhole);
    };
    const torn = this.#isRelaxed
      ? undefined
      : this.#damaged.find((one) => one.from >= this.#durablePosition && isUnwritten(one));
    const own = this.#isBroken ? this.#brokenStart : this.#openStart;
    const open = torn === undefined ? own : torn.openStart;
    if (open >= 0) {
      return open;
    }
    return torn === undefined ? -1 : torn.from;
  }

  /**
   * True if damage after the durable position interrupts an atomic batch. A relaxed log can keep
   * such a batch's start without its end.
   */
  get #isBroken(): boolean {
    const isOld = this.#brokenAt < this.#durablePosition;
    return this.#brokenStart >= 0 && this.#isRelaxed && !isOld;
  }

  #inner(bytes: Uint8Array, view: DataView, at: number): void {
    const kind = bytes[at + fieldOffset.kind];
    const tags = bytes[at + fieldOffset.tags] ?? 0;
    const mark = markAt(bytes, view, at);
    if (mark !== null) {
      this.mark = mark;
      this.#durablePosition = mark.segment === this.#segment ? mark.offset : this.#start;
      this.#isRelaxed = (tags & relaxedMark) !== 0;
    } else if (kind === recordKind.message || kind === recordKind.erased) {
      const isOpen = (tags & this.#openTag) !== 0;
      if (!isOpen) {
        this.#openStart = -1;
      } else if (this.#openStart < 0) {
        // Start at the interrupted batch; otherwise truncation would leave it at the end of the
        // log.
        this.#openStart = this.#isBroken ? this.#brokenStart : this.#outer;
      }
      this.#brokenStart = -1;
    }
  }
}
