// Reads the whole journal at startup. A batch that was torn by a crash is discarded with all later
// ones. Anything else that is unreadable or missing is damage, which is reported for each group it
// may affect.

import { DiskError, ServerError } from "../../base/server-error.ts";
import { decodeMembers, type Entry, entryKind, noBytes } from "../../raft/entry.ts";
import { RaftLog } from "../../raft/log.ts";
import type { SavedMember } from "../../raft/member-store.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import { areZeros, type ByteRange, sectorBytes } from "../../storage/log/torn.ts";
import { removeSpares } from "../../storage/wal/wal-file.ts";
import { findExtent, unstamp } from "../../storage/wal/wal-format.ts";
import type { BatchEntry, GroupSummary } from "./batch-layout.ts";
import { GroupPosition } from "./journal-group.ts";
import {
  firstBatchAt,
  hasVersionGuard,
  readSegmentHead,
  type SegmentHead,
  segmentHeadBytes,
  segmentName,
  segmentNumbers,
  segmentSalt,
} from "./journal-segment.ts";
import { type FoundBatch, SegmentWalk } from "./segment-walk.ts";
import { readWatermark, type Watermark, watermarkPath } from "./watermark.ts";

export interface FoundJournal {
  /** Null for a new journal. */
  readonly identity: Pick<SegmentHead, "owner" | "salt"> | null;
  /** Null if it is missing, damaged, or belongs to another journal. */
  readonly watermark: Watermark | null;
  readonly groups: Map<string, GroupHistory>;
  readonly segments: readonly number[];
  /** The offset at which the last segment's batches end. */
  readonly end: number;
  /** Segment and batch numbers are never reused. */
  readonly nextSegment: number;
  readonly nextBatch: number;
  /** At least one durable batch is missing entirely. */
  readonly hasLost: boolean;
  /** Some entries are not encrypted although there is a key now. */
  readonly hasPlaintext: boolean;
  /**
   * A segment still has contents from an earlier use of its file, which may be plaintext or belong
   * to a removed group.
   */
  readonly hasRecycled: boolean;
}

interface ReadSegment {
  readonly number: number;
  readonly path: string;
  readonly size: number;
  /** The start of the file, up to the size of a header. */
  readonly start: Uint8Array;
}

interface ParsedSegment {
  readonly batches: readonly FoundBatch[];
  /** The range of the file that may be readable without being durable. The batches end with it. */
  readonly unsynced: ByteRange;
  readonly isTorn: boolean;
}

/**
 * Throws ServerError if the journal cannot be read; an unreadable journal is never treated as
 * empty.
 */
export function recoverJournal(
  deps: LogDeps,
  directory: string,
  sealer: Sealer | null,
): FoundJournal {
  return new JournalRecovery(deps, directory, sealer).run();
}

class JournalRecovery {
  readonly #deps: LogDeps;
  readonly #directory: string;
  readonly #sealer: Sealer | null;
  readonly #groups: Map<string, GroupHistory> = new Map();
  /** The index up to which each group has compacted its log, according to its last batch. */
  readonly #compacted: Map<string, number> = new Map();
  #nextBatch = 0;
  #hasLost = false;
  #hasPlaintext = false;
  #end = 0;
  #isTorn = false;
  #hasRecycled = false;

  constructor(deps: LogDeps, directory: string, sealer: Sealer | null) {
    this.#deps = deps;
    this.#directory = directory;
    this.#sealer = sealer;
  }

  run(): FoundJournal {
    const { disk, checksum } = this.#deps;
    removeSpares(this.#deps, this.#directory);
    const names = disk.isDirectory(this.#directory) ? disk.list(this.#directory) : [];
    const all = segmentNumbers(names).map((number) => this.#read(number));
    const head = all
      .map(({ start }) => readSegmentHead(start, checksum))
      .find((one) => one !== null);
    const stored = readWatermark(this.#deps, watermarkPath(this.#directory));
    const isOurs = typeof stored !== "string" && stored.owner === (head ?? stored).owner;
    const watermark = isOurs ? stored : null;
    const segments = this.#inUse(all, watermark);
    const identity = watermark ?? (segments.length === 0 ? null : (head ?? null));
    if (identity === null && segments.length > 0) {
      const advice = "remove the directory; the server then fetches its replicas from its peers";
      throw new ServerError(
        "EIO",
        `${this.#directory}: the replication journal cannot be read: ${advice}`,
      );
    }
    this.#takeAll(segments, identity?.salt ?? 0n);
    if (watermark !== null) {
      this.#compare(watermark, segments);
    } else if (stored === "damaged" && this.#isTorn) {
      // A crash tears the last batch but does not damage the watermark, so this is probably a
      // truncation.
      this.#loseBatches(this.#nextBatch + 1);
    }
    return {
      identity,
      watermark,
      groups: this.#groups,
      segments: segments.map(({ number }) => number),
      end: this.#end,
      hasRecycled: this.#hasRecycled,
      nextSegment: Math.max(all.at(-1)?.number ?? 0, watermark?.firstSegment ?? 0) + 1,
      nextBatch: this.#nextBatch,
      hasLost: this.#hasLost,
      hasPlaintext: this.#hasPlaintext,
    };
  }

  /**
   * Deletes segments that were already retired, and a last segment whose header never reached the
   * disk.
   */
  #inUse(all: readonly ReadSegment[], watermark: Watermark | null): readonly ReadSegment[] {
    return all.filter((segment) => {
      const isRetired = segment.number < (watermark?.firstSegment ?? 0);
      const isUnused = isRetired || (segment === all.at(-1) && isUnwritten(segment.start));
      if (isUnused) {
        this.#deps.files.remove(segment.path);
      }
      return !isUnused;
    });
  }

  /** Detects batches that are missing at either end of the journal. */
  #compare(watermark: Watermark, segments: readonly ReadSegment[]): void {
    const { batch, firstSegment, lastSegment, reservedBytes } = watermark;
    const { number = 0, size = 0 } = segments.at(-1) ?? {};
    const isShort = number < lastSegment || (number === lastSegment && size < reservedBytes);
    this.#hasLost ||= batch > 0 && segments[0]?.number !== firstSegment;
    if (isShort || (batch > 0 && this.#nextBatch <= batch)) {
      this.#loseBatches(Math.max(batch, this.#nextBatch) + 1);
    }
  }

  /**
   * The batches before `next` are missing. Their numbers are not reused, so a later recovery finds
   * the same gap.
   */
  #loseBatches(next: number): void {
    this.#hasLost = true;
    this.#nextBatch = next;
    for (const history of this.#groups.values()) {
      history.mayBeStale = true;
    }
  }

  #read(number: number): ReadSegment {
    const path = `${this.#directory}/${segmentName(number)}`;
    const size = this.#deps.disk.size(path);
    return { number, path, size, start: this.#readInto(path, new Uint8Array(segmentHeadBytes)) };
  }

  /** Returns the part of the buffer that was filled. A failed read is repeated once. */
  #readInto(path: string, buffer: Uint8Array): Uint8Array {
    const read = (): Uint8Array => {
      using file = this.#deps.disk.openFile(path, "read");
      return buffer.subarray(0, file.read(buffer, 0, buffer.length, 0));
    };
    try {
      return read();
    } catch (failure) {
      if (!(failure instanceof DiskError)) {
        throw failure;
      }
      return read();
    }
  }

  /**
   * Parses the newest segment first, so that one buffer serves all of them and only the entries
   * that are still needed are copied.
   */
  #takeAll(segments: readonly ReadSegment[], salt: bigint): void {
    const buffer = new Uint8Array(segments.reduce((max, { size }) => Math.max(max, size), 0));
    const parsed: (readonly FoundBatch[])[] = segments.map(() => []);
    for (const [at, segment] of [...segments.entries()].reverse()) {
      const next = segments[at + 1];
      const end = next && readSegmentHead(next.start, this.#deps.checksum)?.previousEnd;
      const bytes = this.#readInto(segment.path, buffer.subarray(0, segment.size));
      const { batches, unsynced, isTorn } =
        this.#parse(segment, bytes, end, salt) ??
        this.#parseVersion1(bytes.subarray(0, end), salt, next === undefined);
      if (next === undefined) {
        this.#isTorn = isTorn;
        this.#settle(segment.path, unsynced);
      } else if (batches.length === 0) {
        // If the oldest segment lost all its batches, the remaining batch numbers have no gap.
        this.#hasLost ||=
          (end ?? segment.size) > this.#firstBatchOf(segment) || segment.size < segmentHeadBytes;
      }
      for (const batch of batches.toReversed()) {
        this.#keepNeeded(batch);
      }
      parsed[at] = batches;
    }
    for (const [at, { number }] of segments.entries()) {
      for (const batch of parsed[at] ?? []) {
        this.#add(batch, number);
      }
    }
  }

  #firstBatchOf({ start }: ReadSegment): number {
    return readSegmentHead(start, this.#deps.checksum)?.isStamped ? firstBatchAt : segmentHeadBytes;
  }

  /**
   * Copies the bytes of the entries that their group has not compacted, and drops those of the
   * others.
   */
  #keepNeeded({ head, entries }: FoundBatch): void {
    const compacted = (head?.summaries ?? []).toReversed().map(({ group, snapshotPoint }) => {
      const index = this.#compacted.get(group) ?? snapshotPoint.index;
      this.#compacted.set(group, index);
      return index;
    });
    compacted.reverse();
    for (const [at, found] of entries.entries()) {
      const { entry, summary } = found;
      const isNeeded = entry.index > (compacted[summary] ?? Number.POSITIVE_INFINITY);
      entries[at] = {
        ...found,
        entry: { ...entry, bytes: isNeeded ? entry.bytes.slice() : noBytes },
      };
    }
  }

  /**
   * `knownEnd` is where the batches end according to the next segment. Returns null for a segment
   * of version 1.
   */
  #parse(
    { number, start }: ReadSegment,
    bytes: Uint8Array,
    knownEnd: number | undefined,
    salt: bigint,
  ): ParsedSegment | null {
    const extent = findExtent(bytes, firstBatchAt, number);
    const head = readSegmentHead(start, this.#deps.checksum);
    if (!(head?.isStamped ?? (extent.isStamped || hasVersionGuard(bytes)))) {
      return null;
    }
    this.#hasRecycled ||= extent.isRecycled;
    const to = knownEnd ?? extent.end;
    const content = unstamp(bytes.subarray(0, to), firstBatchAt, number);
    return {
      batches: this.#walk(content, 0, segmentSalt(salt, number)).batches,
      unsynced: { from: extent.durableEnd === firstBatchAt ? 0 : extent.durableEnd, to },
      isTorn: extent.isTorn || bytes.length < firstBatchAt,
    };
  }

  /**
   * Version 1 wrote one batch at a time over zeros, so only the last one can be torn or unsynced.
   */
  #parseVersion1(bytes: Uint8Array, salt: bigint, isLast: boolean): ParsedSegment {
    const walk = this.#walk(bytes, segmentHeadBytes, salt);
    const { batches } = walk;
    const newest = batches.at(-1);
    const isTorn = isLast && newest !== undefined && isUnfinished(newest) && walk.isTorn(newest);
    if (isTorn) {
      batches.pop();
    }
    const last = batches.at(-1);
    if (last?.head === null) {
      // Leave the damaged batch in place, so that the next startup detects the loss too.
      return { batches, unsynced: { from: bytes.length, to: bytes.length }, isTorn: true };
    }
    const from = last === undefined || last.start === segmentHeadBytes ? 0 : last.start;
    const to = last === undefined ? segmentHeadBytes : last.start + last.head.length;
    return { batches, unsynced: { from, to }, isTorn: isTorn || bytes.length < to };
  }

  #walk(bytes: Uint8Array, start: number, salt: bigint): SegmentWalk {
    const walk = new SegmentWalk(bytes, salt, this.#deps.checksum, this.#sealer);
    walk.run(start);
    this.#hasPlaintext ||= walk.hasPlaintext;
    return walk;
  }

  #add({ head, entries }: FoundBatch, segment: number): void {
    if (head === null || (this.#nextBatch !== 0 && head.number !== this.#nextBatch)) {
      this.#loseBatches(this.#nextBatch);
    }
    if (head === null) {
      this.#nextBatch++;
      return;
    }
    this.#nextBatch = head.number + 1;
    const bySummary: BatchEntry[][] = head.summaries.map(() => []);
    for (const entry of entries) {
      bySummary[entry.summary]?.push(entry);
    }
    head.summaries.forEach((summary, at) => {
      const history = this.#groups.get(summary.group) ?? new GroupHistory();
      this.#groups.set(summary.group, history);
      history.add(summary, bySummary[at] ?? [], segment);
    });
  }

  /** Rewrites and syncs the last batches before they are relied on. */
  #settle(path: string, { from, to }: ByteRange): void {
    const { files, rewriting, disk } = this.#deps;
    this.#end = to;
    rewriting.rewrite(path, from, to);
    files.file(path).syncNow();
    disk.syncDirectoryNow(this.#directory);
  }
}

/**
 * True for a new segment whose header was not completely written. Nothing in such a segment was
 * acknowledged.
 */
function isUnwritten(bytes: Uint8Array): boolean {
  return (
    bytes.length < segmentHeadBytes ||
    (areZeros(bytes, 0, sectorBytes) &&
      areZeros(bytes, segmentHeadBytes - sectorBytes, segmentHeadBytes))
  );
}

function isUnfinished({ isClosed, isDamaged }: FoundBatch): boolean {
  return !isClosed || isDamaged;
}

interface Step {
  readonly summary: GroupSummary;
  readonly entries: readonly BatchEntry[];
}

/**
 * Rebuilds one group's log from its records in the journal. Later records reveal gaps: each entry
 * carries the term of the previous entry, and each batch records where the log ended.
 */
class GroupHistory {
  readonly position: GroupPosition = new GroupPosition();
  #steps: Step[] = [];
  #log: RaftLog = new RaftLog();
  /** True if the end of the log could not be reconstructed. */
  #isBroken = false;
  /**
   * A later batch is missing. It may have contained a higher term, a vote or more entries of this
   * group.
   */
  mayBeStale = false;

  /** Adds the group's part of a batch that is stored in `segment`. */
  add(summary: GroupSummary, entries: readonly BatchEntry[], segment: number): void {
    this.mayBeStale = false;
    if (summary.isComplete) {
      this.#steps = [];
    }
    this.#steps.push({ summary, entries });
    const first = entries.reduce((min, { entry }) => Math.min(min, entry.index), Infinity);
    this.position.wrote(segment, first, summary.isComplete);
  }

  get last(): GroupSummary | null {
    return this.#steps.at(-1)?.summary ?? null;
  }

  /** Returns the rebuilt state, or null if the group has no records. */
  restore(): SavedMember | null {
    const { last } = this;
    if (last === null) {
      return null;
    }
    // Skip compacted entries, whose segments may already have been deleted.
    const { snapshotPoint, state } = last;
    this.#log = new RaftLog(snapshotPoint);
    this.#isBroken = false;
    for (const { summary, entries } of this.#steps) {
      for (const found of entries) {
        if (found.entry.index > snapshotPoint.index) {
          this.#put(found);
        }
      }
      if (summary.lastIndex >= snapshotPoint.index) {
        this.#end(summary);
      }
    }
    return {
      state: this.#isBroken ? { ...state, lostTerm: state.term } : state,
      log: this.#log,
    };
  }

  #put({ entry, previousTerm }: BatchEntry): void {
    const log = this.#log;
    const known = log.at(entry.index);
    if (known?.term === entry.term) {
      if (known.kind === entryKind.damaged && isReadable(entry)) {
        log.repair(entry);
      }
      return;
    }
    if (known !== undefined) {
      log.cut(entry.index);
    }
    if (this.#reaches(entry.index - 1, previousTerm)) {
      log.append(isReadable(entry) ? entry : damagedAt(entry.index, entry.term));
    }
  }

  #end({ lastIndex, lastTerm }: GroupSummary): void {
    if (this.#log.lastIndex > lastIndex) {
      this.#log.cut(lastIndex + 1);
    }
    this.#isBroken = !this.#reaches(lastIndex, lastTerm);
  }

  /**
   * Extends the log to `index` with damaged placeholders, if its last term is `term`. One leader's
   * entries are consecutive, so a gap between two entries of a term has that term too. Returns
   * false if the terms differ, because the terms in the gap are then unknown.
   */
  #reaches(index: number, term: number): boolean {
    const log = this.#log;
    const isKnown = log.lastTerm === term;
    while (isKnown && log.lastIndex < index) {
      log.append(damagedAt(log.lastIndex + 1, term));
    }
    return isKnown;
  }
}

function isReadable({ kind, bytes }: Entry): boolean {
  return (
    kind !== entryKind.damaged && (kind !== entryKind.members || decodeMembers(bytes) !== null)
  );
}

function damagedAt(index: number, term: number): Entry {
  return { index, term, kind: entryKind.damaged, bytes: noBytes };
}
