// Reads the whole journal at startup. A batch that was torn by a crash is discarded. Anything else that is unreadable or missing is
// damage, which is reported for each group it may affect.

import { ServerError } from "../../base/server-error.ts";
import { decodeMembers, type Entry, entryKind, noBytes } from "../../raft/entry.ts";
import { RaftLog } from "../../raft/log.ts";
import type { SavedMember } from "../../raft/member-store.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import { readAll } from "../../storage/file/open-files.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import { areZeros, sectorBytes } from "../../storage/log/torn.ts";
import type { BatchEntry, GroupSummary } from "./batch-layout.ts";
import { GroupPosition } from "./journal-group.ts";
import {
  readSegmentHead,
  type SegmentHead,
  segmentHeadBytes,
  segmentName,
  segmentNumbers,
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
  /** True if the next batch can be appended at `end`. Otherwise stale bytes follow it, and a new segment must be started. */
  readonly isAppendable: boolean;
  /** Segment and batch numbers are never reused. */
  readonly nextSegment: number;
  readonly nextBatch: number;
  /** At least one durable batch is missing entirely. */
  readonly hasLost: boolean;
  /** Some entries are not encrypted although there is a key now. */
  readonly hasPlaintext: boolean;
}

interface ReadSegment {
  readonly number: number;
  readonly path: string;
  readonly bytes: Uint8Array;
}

/** Throws ServerError if the journal cannot be read; an unreadable journal is never treated as empty. */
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
  #nextBatch = 0;
  #hasLost = false;
  #hasPlaintext = false;
  #end = 0;
  #isAppendable = true;

  constructor(deps: LogDeps, directory: string, sealer: Sealer | null) {
    this.#deps = deps;
    this.#directory = directory;
    this.#sealer = sealer;
  }

  run(): FoundJournal {
    const { disk, checksum } = this.#deps;
    const names = disk.isDirectory(this.#directory) ? disk.list(this.#directory) : [];
    const all = segmentNumbers(names).map((number) => this.#read(number));
    const head = all
      .map(({ bytes }) => readSegmentHead(bytes, checksum))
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
    segments.forEach((segment, at) => {
      const next = segments[at + 1];
      const end = next && readSegmentHead(next.bytes, checksum)?.previousEnd;
      this.#take(segment, end ?? segment.bytes.length, identity?.salt ?? 0n, next === undefined);
    });
    if (watermark !== null) {
      this.#compare(watermark, segments);
    } else if (stored === "damaged" && !this.#isAppendable) {
      // A crash tears the last batch but does not damage the watermark, so this is probably a truncation.
      this.#loseBatches(this.#nextBatch + 1);
    }
    return {
      identity,
      watermark,
      groups: this.#groups,
      segments: segments.map(({ number }) => number),
      end: this.#end,
      isAppendable: this.#isAppendable,
      nextSegment: Math.max(all.at(-1)?.number ?? 0, watermark?.firstSegment ?? 0) + 1,
      nextBatch: this.#nextBatch,
      hasLost: this.#hasLost,
      hasPlaintext: this.#hasPlaintext,
    };
  }

  /** Deletes segments that were already retired, and a last segment whose header never reached the disk. */
  #inUse(all: readonly ReadSegment[], watermark: Watermark | null): readonly ReadSegment[] {
    return all.filter((segment) => {
      const isRetired = segment.number < (watermark?.firstSegment ?? 0);
      const isUnused = isRetired || (segment === all.at(-1) && isUnwritten(segment.bytes));
      if (isUnused) {
        this.#deps.files.remove(segment.path);
      }
      return !isUnused;
    });
  }

  /** Detects batches that are missing at either end of the journal. */
  #compare(watermark: Watermark, segments: readonly ReadSegment[]): void {
    const { batch, firstSegment, lastSegment, reservedBytes } = watermark;
    const { number = 0, bytes = [] } = segments.at(-1) ?? {};
    const isShort =
      number < lastSegment || (number === lastSegment && bytes.length < reservedBytes);
    this.#hasLost ||= batch > 0 && segments[0]?.number !== firstSegment;
    if (isShort || (batch > 0 && this.#nextBatch <= batch)) {
      this.#loseBatches(Math.max(batch, this.#nextBatch) + 1);
    }
  }

  /** The batches before `next` are missing. Their numbers are not reused, so a later recovery finds the same gap. */
  #loseBatches(next: number): void {
    this.#hasLost = true;
    this.#nextBatch = next;
    for (const history of this.#groups.values()) {
      history.mayBeStale = true;
    }
  }

  #read(number: number): ReadSegment {
    const path = `${this.#directory}/${segmentName(number)}`;
    return { number, path, bytes: readAll(this.#deps.disk, path) };
  }

  /** `end` is where the segment's last batch should end. */
  #take(segment: ReadSegment, end: number, salt: bigint, isLast: boolean): void {
    const { path, number } = segment;
    const bytes = segment.bytes.subarray(0, end);
    const walk = new SegmentWalk(bytes, salt, this.#deps.checksum, this.#sealer);
    walk.run();
    const { batches } = walk;
    this.#hasPlaintext ||= walk.hasPlaintext;
    // If the oldest segment lost all its batches, the remaining batch numbers have no gap, so check for an emptied segment here.
    this.#hasLost ||=
      !isLast && batches.length === 0 && (end > segmentHeadBytes || bytes.length < end);
    const last = batches.at(-1);
    if (isLast && last !== undefined && isUnfinished(last) && walk.isTorn(last)) {
      batches.pop();
      this.#isAppendable = false;
    }
    for (const batch of batches) {
      this.#add(batch, number);
    }
    if (isLast) {
      this.#settle(path, bytes.length, batches.at(-1));
    }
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

  /** Rewrites and syncs the last batch before it is relied on. It is the only one that may be readable without being durable. */
  #settle(path: string, size: number, last: FoundBatch | undefined): void {
    const { files, rewriting, disk } = this.#deps;
    if (last?.head === null) {
      // Leave the damaged batch in place, so that the next startup detects the loss too.
      this.#end = size;
      this.#isAppendable = false;
      return;
    }
    this.#end = last === undefined ? segmentHeadBytes : last.start + last.head.length;
    const isFirst = last === undefined || last.start === segmentHeadBytes;
    this.#isAppendable &&= size >= this.#end;
    rewriting.rewrite(path, isFirst ? 0 : last.start, this.#end);
    files.file(path).syncNow();
    disk.syncDirectoryNow(this.#directory);
  }
}

/** True for a new segment whose header was not completely written. Nothing in such a segment was acknowledged. */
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
 * Rebuilds one group's log from its records in the journal. Later records reveal gaps: each entry carries the term of the
 * previous entry, and each batch records where the log ended.
 */
class GroupHistory {
  readonly position: GroupPosition = new GroupPosition();
  #steps: Step[] = [];
  #log: RaftLog = new RaftLog();
  /** True if the end of the log could not be reconstructed. */
  #isBroken = false;
  /** A later batch is missing. It may have held a higher term, a vote or more entries of this group. */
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
    const { marker, state } = last;
    this.#log = new RaftLog(marker);
    this.#isBroken = false;
    for (const { summary, entries } of this.#steps) {
      for (const found of entries) {
        if (found.entry.index > marker.index) {
          this.#put(found);
        }
      }
      if (summary.lastIndex >= marker.index) {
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
   * Extends the log to `index` with damaged placeholders, if its last term is `term`. One leader's entries are consecutive, so a
   * gap between two entries of a term has that term too. Returns false if the terms differ, because the terms in the gap are then
   * unknown.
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
