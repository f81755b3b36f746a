// Compacts sparse segments by copying their live records to a new file, in small steps and one
// rewrite at a time. The new file replaces the old ones atomically, so an unfinished or failed
// compaction changes nothing.

import { assert, required } from "../../base/assert.ts";
import type { Gradual } from "../../base/gradual.ts";
import { maxOf } from "../../base/lists.ts";
import { failureOf } from "../../base/server-error.ts";
import { Timer } from "../../base/timer.ts";
import type { DiskFile } from "../../ports/disk.ts";
import type { Sealer } from "../crypto/sealing.ts";
import { coldRead } from "../segment/cold-reads.ts";
import { Segment } from "../segment/segment.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import { SegmentRewriter } from "../segment/segment-rewriter.ts";
import {
  copiedBytesOf,
  hasGaps,
  isRemnant,
  isSparse,
  wouldShrink,
} from "../segment/segment-size.ts";
import type { LogDeps } from "./log-deps.ts";
import { fieldOffset, readUint64, recordKind } from "./record.ts";

/**
 * The delay before looking for sparse segments, during which their neighbours may become sparse
 * too.
 */
const delayMillis = 200;
/** A first segment of this size is compacted only after `headDelayMillis`; see `#isSpared`. */
const minSparedBytes = 1024 * 1024;
const headDelayMillis = 5000;
/** The pause between two steps, which lets other work run. */
const pauseMillis = 1;
/** The delay before a requested rewrite that failed is tried again. */
const retryMillis = 10_000;
/** On a volume that is low on space, a sparse active segment of this size is finished early. */
const minReclaimedBytes = 32 * 1024;
/** The delay before a compaction that did not fit on the volume is tried again. */
const spaceRetryMillis = 500;
const blocksPerStep = 16;
/** This many bytes of restored records count as one block. */
const restoredBytesPerBlock = 16 * 1024;
/** The maximum number of adjacent segments that are merged into one. */
const maxSegments = 16;
const temporarySuffix = ".tmp";

/** Describes the start of a log whose owner keeps the oldest messages elsewhere. */
export interface RemoteHead {
  /**
   * The owner no longer reads the messages below this sequence from the log, so their tombstones
   * must be kept.
   */
  readonly firstLocal: number;
  /** The value that recovery would find. The records below it may be left out. */
  readonly savedFirstLocal: number;
}

export interface CompactedLog {
  readonly remote: RemoteHead | null;
  readonly list: SegmentList;
  readonly directory: string;
  readonly sealer: Sealer | null;
  /** All messages below this sequence have been removed. */
  readonly firstSequence: number;
  readonly liveBytes: number;
  /** The tickets of the last accepted change and the last synced change. */
  readonly written: number;
  readonly synced: number;
  /** Returns the first message at or after `from` that has not been removed. */
  nextPresent(from: number): number;
  /** Reports that a message that has not been removed is missing from its segment. */
  onMissing(sequence: number): void;
  /** True if records or a footer will still be written to the segment. */
  isUnfinished(segment: Segment): boolean;
  /** Appends nothing more to the segment. */
  finish(segment: Segment): void;
  replace(sources: readonly Segment[], by: Segment): void;
  /** Makes a change, which leads to a sync. */
  touch(path: null): void;
  /** True if a caller waits for an erasure, so that a requested rewrite starts without delay. */
  readonly isErasureAwaited: boolean;
  /**
   * Called when a compaction has ended, or there was nothing to compact. `failed` are the segments
   * that it could not rewrite.
   */
  onCompacted(failed: readonly Segment[]): void;
  /** Fails the log after an exception. */
  failAfter(error: unknown): void;
}

/**
 * What the owner's checkpoint counts. After a crash, recovery reads those of its messages that were
 * removed since.
 */
export interface Checkpointed {
  /** The number of the segment from which recovery scans. */
  readonly segment: number;
  /** For the segments before that one, unless they have been rewritten since. */
  readonly liveBytes: WeakMap<Segment, number>;
  has(sequence: number): boolean;
}

export interface CheckpointKeeper {
  /** The checkpoint that compaction must leave usable; null if it need not care. */
  readonly checkpointed: Checkpointed | null;
  /** Reports that about this much space can be freed after the next checkpoint. */
  wantCheckpoint(bytes: number): void;
  /**
   * Reports a finished compaction, and whether it has kept the records that `checkpointed` needs.
   */
  onRewritten(isCheckpointUsable: boolean): void;
}

interface Work {
  /** The messages that this checkpoint lists are copied even if they have been removed. */
  readonly checkpointed: Checkpointed | null;
  /** No message below this sequence is copied. */
  readonly below: number;
  /** Finished segments that are adjacent in the list. There is at least one. */
  readonly sources: readonly Segment[];
  /** The expected size of the new file, which counts towards the disk budget. */
  readonly bytes: number;
  readonly rewriter: SegmentRewriter;
  readonly file: DiskFile;
  /** The next segment (an index into `sources`) and block to copy. */
  segment: number;
  entry: number;
  /** All messages below this sequence have been copied. */
  next: number;
  lastTimeMicros: number;
  lastRestNanos: number;
  /** The writing of the footer; null while records are copied. */
  finishing: Gradual<void> | null;
  /** The ticket that must be synced before the new file replaces the old ones; 0 while copying. */
  ticket: number;
  /** True once the new file is durable. */
  isSynced: boolean;
}

export class LogCompaction {
  keeper: CheckpointKeeper | null = null;
  readonly #deps: LogDeps;
  readonly #log: CompactedLog;
  readonly #timer = new Timer();
  #work: Work | null = null;
  #isOver = false;
  /** The number of the last segment whose file `reclaim` has closed. */
  #closedUpTo = 0;
  /** The large first segment that was last found sparse. Its timer runs for `headDelayMillis`. */
  #head: Segment | null = null;
  readonly #headTimer = new Timer();
  /** The number of finished compactions whose old files have not been deleted yet. */
  #unremoved = 0;
  /**
   * Segments to rewrite even if they are not sparse: repaired ones, and sealed ones with messages
   * to erase.
   */
  readonly #wanted: Set<Segment> = new Set();
  /** Damaged segments, which are left unchanged. */
  readonly #refused: Set<Segment> = new Set();

  constructor(deps: LogDeps, log: CompactedLog) {
    this.#deps = deps;
    this.#log = log;
  }

  /**
   * Considers a segment for compaction after one of its messages was removed or it was finished.
   */
  note(segment: Segment): void {
    if (this.#wanted.size > 0 && this.#wanted.has(segment)) {
      this.expediteErasure();
    }
    if (!this.#timer.isRunning && (this.#isCandidate(segment) || this.#head !== null)) {
      this.#schedule(delayMillis);
    }
  }

  /** Considers the segments that recovery has found. */
  start(): void {
    this.#deps.space.reclaimers.add(this);
    if (this.#log.list.segments.some((segment) => this.#isMergeable(segment))) {
      this.#schedule(delayMillis);
    }
  }

  /** Called while the volume is low on space, when no new message may come to fill a segment. */
  reclaim(): void {
    const { last, segments } = this.#log.list;
    if (last !== undefined && last.number > this.#closedUpTo) {
      // XFS allocates space beyond the end of a growing file, until the file is closed.
      for (const { path } of segments.filter(({ number }) => number >= this.#closedUpTo)) {
        failureOf(() => this.#deps.files.close(path));
      }
      this.#closedUpTo = last.number;
    }
    if (last !== undefined && last.end >= minReclaimedBytes && isSparse(last)) {
      this.#attempt(() => this.#log.finish(last));
    }
    if (this.#head !== null || segments.some((one) => this.#isSqueezed(one, one.liveBytes))) {
      this.#schedule(delayMillis);
    }
  }

  /** Looks for sparse segments again, because the checkpoint has changed. */
  resume(): void {
    this.#schedule(pauseMillis);
  }

  /** Requests a rewrite of a segment that contains data to erase, or that has been repaired. */
  want(segment: Segment): void {
    this.#refused.delete(segment);
    this.#wanted.add(segment);
    this.expediteErasure();
    this.#schedule(delayMillis);
  }

  /** The segment has left the log. */
  forget(segment: Segment): void {
    this.#wanted.delete(segment);
    this.#refused.delete(segment);
  }

  /** Ends the delay before the next compaction if a caller waits for an erasure. */
  expediteErasure(): void {
    if (this.#work === null && this.#log.isErasureAwaited) {
      this.#timer.stop();
      this.#schedule(pauseMillis);
    }
  }

  willRewrite(segment: Segment): boolean {
    return this.#wanted.has(segment) && !this.#refused.has(segment);
  }

  /**
   * True if a temporary or replaced file may contain records of the segment. Null stands for the
   * segments that were dropped.
   */
  mayHaveCopy(segment: Segment | null): boolean {
    const work = this.#work;
    const isCopied =
      work !== null &&
      (segment === null ? !this.#areSegmentsListed(work) : work.sources.includes(segment));
    return isCopied || this.#unremoved > 0;
  }

  /**
   * A message was restored into the segment. A rewrite in progress may have passed its position,
   * and starts again.
   */
  restored(segment: Segment): void {
    if (this.#work?.sources.includes(segment)) {
      this.#drop();
      this.#schedule(delayMillis);
    }
  }

  /** Called after each sync of the log. Completes a compaction that was waiting for it. */
  onSynced(): void {
    const work = this.#work;
    if (work?.isSynced === true && this.#log.synced >= work.ticket) {
      this.#attempt(() => this.#settle(work));
    }
  }

  close(): void {
    this.#isOver = true;
    this.#deps.space.reclaimers.delete(this);
    this.#timer.stop();
    this.#headTimer.close();
    this.#drop();
  }

  #schedule(millis: number): void {
    if (!this.#timer.isRunning && !this.#isOver) {
      this.#timer.start(this.#deps.timers, millis, () => this.#attempt(() => this.#step()));
    }
  }

  /**
   * Runs a step, which is repeated after a cold read. On a disk error, the compaction is abandoned
   * and the old segments stay. A bug fails the log.
   */
  #attempt(work: () => void): void {
    try {
      const failure = failureOf(work);
      if (failure !== null) {
        this.#abandon(failure);
      }
    } catch (error) {
      if (error === coldRead) {
        this.#deps.coldReads.awaited?.waiters.add(() => this.#schedule(pauseMillis));
      } else {
        this.#log.failAfter(error);
      }
    }
  }

  #abandon(failure: Error): void {
    this.#deps.log.warn(`JetStream: ${failure.message}: the segments were not compacted`);
    const failed = [...this.#wanted, ...(this.#work?.sources ?? [])];
    this.#drop();
    if (this.#wanted.size > 0) {
      this.#schedule(retryMillis);
    }
    this.#log.onCompacted(failed);
  }

  #step(): void {
    const { queue } = this.#deps.disk;
    if (queue?.isStalled === true) {
      queue.whenWritten(() => this.#schedule(pauseMillis));
      return;
    }
    this.#work ??= this.#begin();
    const work = this.#work;
    if (work === null) {
      this.#log.onCompacted([]);
    }
    if (work === null || work.ticket > 0) {
      return;
    }
    if (!this.#areSegmentsListed(work)) {
      // A purge dropped some of the segments, so their files may have been deleted.
      this.#drop();
      this.#schedule(pauseMillis);
      return;
    }
    for (let left = blocksPerStep; left > 0; left--) {
      if (!this.#copyBlock(work)) {
        this.#finish(work);
        return;
      }
      if (this.#work !== work) {
        return;
      }
    }
    this.#schedule(pauseMillis);
  }

  #areSegmentsListed(work: Work): boolean {
    const { segments } = this.#log.list;
    return work.sources.every((segment) => segments.includes(segment));
  }

  /**
   * Starts compacting the first candidate segment, together with the sparse ones that directly
   * follow it and fit into the same file.
   */
  #begin(): Work | null {
    const { segments } = this.#log.list;
    this.#watchHead(segments[0]);
    let start = this.#firstReady();
    // An erasure or a repair waits for no checkpoint, and leaves out all removed messages.
    const isWanted = start >= 0 && this.#wanted.has(required(segments[start], "no such segment"));
    const checkpointed = isWanted ? null : (this.keeper?.checkpointed ?? null);
    if (start > 0 && this.#joinsPrevious(segments[start], segments[start - 1])) {
      start--;
    }
    const [first] = segments.slice(start, start + 1);
    if (start < 0 || first === undefined) {
      return null;
    }
    const sources = [first];
    let bytes = first.liveBytes;
    for (const segment of segments.slice(start + 1, start + maxSegments)) {
      bytes += segment.liveBytes;
      const { maxBytes } = this.#deps.segmentLimits;
      const isLeft =
        checkpointed !== null &&
        (segment.lastNumber >= checkpointed.segment || this.#wanted.has(segment));
      if (isLeft || !this.#isMergeable(segment) || bytes > maxBytes / 2) {
        break;
      }
      sources.push(segment);
    }
    const { space } = this.#deps;
    const available = space.availableFor("compaction") - space.compactionBytes;
    const minSources = this.#isCandidate(first) ? 1 : 2;
    const maxCopiedBytes = Math.min(available, space.maxSegmentBytes);
    while (sources.length > minSources && copiedBytesOf(sources) > maxCopiedBytes) {
      sources.pop();
    }
    if (copiedBytesOf(sources) > Math.max(available, 0)) {
      this.#schedule(spaceRetryMillis);
      return null;
    }
    return this.#newWork(sources, first, segments[start - 1], checkpointed);
  }

  /**
   * Returns the index of the first segment that would shrink, alone or with the previous one, and
   * need not wait for a checkpoint; or -1.
   */
  #firstReady(): number {
    const { list } = this.#log;
    const checkpointed = this.keeper?.checkpointed ?? null;
    let deferredBytes = 0;
    for (const [index, segment] of list.segments.entries()) {
      if (this.#isCandidate(segment) && !this.#isSpared(segment)) {
        const liveBytes = checkpointed?.liveBytes.get(segment);
        const wasSparse = liveBytes !== undefined && this.#wouldShrink(segment, liveBytes);
        if (checkpointed === null || wasSparse || this.#wanted.has(segment)) {
          return index;
        }
        deferredBytes += segment.end - segment.liveBytes;
      } else if (
        this.#isKept(segment) &&
        segment.lastNumber < (checkpointed?.segment ?? Number.POSITIVE_INFINITY) &&
        this.#joinsPrevious(segment, list.segments[index - 1])
      ) {
        return index;
      }
    }
    if (deferredBytes > 0) {
      this.keeper?.wantCheckpoint(deferredBytes);
    }
    return -1;
  }

  #watchHead(first: Segment | undefined): void {
    const isLarge = first !== undefined && first.end >= minSparedBytes;
    const head = isLarge && this.#isCandidate(first) ? first : null;
    if (head === this.#head) {
      return;
    }
    this.#head = head;
    this.#headTimer.stop();
    if (head !== null) {
      this.#headTimer.start(this.#deps.timers, headDelayMillis, () => this.#schedule(pauseMillis));
    }
  }

  /**
   * Limits and queues remove the oldest messages, so the first segment usually becomes empty, and
   * is then deleted without a copy. It gets some time for that, and any time while its removed
   * messages take less than half as much space as the log's live ones, unless the volume is low on
   * space.
   */
  #isSpared(segment: Segment): boolean {
    const isWasteSmall =
      !this.#deps.space.isLow && 2 * (segment.end - segment.liveBytes) < this.#log.liveBytes;
    const isWaiting = this.#headTimer.isRunning;
    return segment === this.#head && !this.#wanted.has(segment) && (isWaiting || isWasteSmall);
  }

  /**
   * A sparse segment that is kept for its tombstones joins the next one, whose tombstones for it
   * are then dropped. Each erasure in a sealed log finishes the newest segment, so small ones are
   * merged to limit the number of files.
   */
  #joinsPrevious(segment: Segment | undefined, previous: Segment | undefined): boolean {
    if (segment === undefined || previous === undefined) {
      return false;
    }
    const { minBytes, maxBytes } = this.#deps.segmentLimits;
    return (
      (this.#wanted.has(segment)
        ? previous.end + segment.end <= minBytes
        : this.#isKept(previous)) &&
      !(segment.isDamaged || previous.isDamaged || this.#refused.has(previous)) &&
      previous.liveBytes + segment.liveBytes <= maxBytes / 2
    );
  }

  /** Whether a segment is sparse or a remnant, but would shrink only together with a neighbour. */
  #isKept(segment: Segment): boolean {
    return this.#isMergeable(segment) && !this.#isCandidate(segment);
  }

  #isCandidate(segment: Segment): boolean {
    return (
      this.#isMergeable(segment) &&
      (this.#wanted.has(segment) || this.#wouldShrink(segment, segment.liveBytes))
    );
  }

  #wouldShrink(segment: Segment, liveBytes: number): boolean {
    return (
      wouldShrink(segment, liveBytes, this.#log.firstSequence) ||
      this.#isSqueezed(segment, liveBytes)
    );
  }

  /** Scattered deletions make no segment sparse, but they must free space on a full volume. */
  #isSqueezed(segment: Segment, liveBytes: number): boolean {
    const { space } = this.#deps;
    return (
      space.isFull && hasGaps(segment, liveBytes) && liveBytes <= space.availableFor("compaction")
    );
  }

  #isMergeable(segment: Segment): boolean {
    // The owner deletes a segment that it has given up, once it knows that the messages are safe
    // elsewhere.
    const isGivenUp = segment.firstSequence < (this.#log.remote?.firstLocal ?? 0);
    const isWasteful =
      isSparse(segment) ||
      this.#isSqueezed(segment, segment.liveBytes) ||
      isRemnant(this.#deps.segmentLimits, segment);
    const isWorthIt = (isWasteful && !isGivenUp) || this.#wanted.has(segment);
    return isWorthIt && !this.#log.isUnfinished(segment) && !this.#refused.has(segment);
  }

  #newWork(
    sources: readonly Segment[],
    first: Segment,
    before: Segment | undefined,
    checkpointed: Checkpointed | null,
  ): Work {
    const { disk, files } = this.#deps;
    const { list, sealer } = this.#log;
    files.close(first.path);
    const file = disk.openFile(`${first.path}${temporarySuffix}`, "create");
    const rewriter = new SegmentRewriter(this.#deps, sealer, file, {
      isSealed: sealer !== null,
      isCompacted: true,
      salt: list.reader.salt,
      number: first.number,
      lastNumber: sources.at(-1)?.lastNumber ?? first.lastNumber,
      firstSequence: Math.min(this.#log.firstSequence, first.firstSequence),
      nextSequence: first.firstSequence,
      previousEnd: before?.end ?? 0,
    });
    const bytes = copiedBytesOf(sources);
    this.#deps.space.compactionBytes += bytes;
    return {
      checkpointed,
      below: checkpointed === null ? this.#log.firstSequence : first.compactedBelow,
      bytes,
      sources,
      rewriter,
      file,
      segment: 0,
      entry: 0,
      next: first.firstSequence,
      lastTimeMicros: 0,
      lastRestNanos: 0,
      finishing: null,
      ticket: 0,
      isSynced: false,
    };
  }

  /** Copies the next block. Returns false when all blocks have been copied. */
  #copyBlock(work: Work): boolean {
    const segment = work.sources[work.segment];
    if (segment === undefined) {
      return false;
    }
    const { list } = this.#log;
    if (work.entry >= list.reader.table(segment, "background").count) {
      if (this.#copyRestored(work, segment, list.sequenceAfter(segment))) {
        this.#copyKnownRemovals(work, segment);
        work.segment++;
        work.entry = 0;
      }
      return true;
    }
    if (this.#skipsRemoved(work, segment)) {
      work.entry++;
      return true;
    }
    const { bytes, view, used, isDamaged } = list.reader.borrowed(segment, work.entry, "ahead");
    if (isDamaged && !segment.isRepaired) {
      this.#refuse(segment);
      return true;
    }
    for (let at = 0; at < used; at += view.getUint32(at, true)) {
      const isMessage = bytes[at + fieldOffset.kind] === recordKind.message;
      const sequence = readUint64(view, at + fieldOffset.sequence);
      const below = segment.restored?.has(sequence) ? sequence + 1 : sequence;
      if (isMessage && !this.#copyRestored(work, segment, below)) {
        return true;
      }
      this.#copyRecord(work, bytes, view, at);
    }
    work.entry++;
    return true;
  }

  /**
   * Whether the next block is one long record of a removed message, which need not be read. A lost
   * message does not count as removed.
   */
  #skipsRemoved(work: Work, segment: Segment): boolean {
    const { reader } = this.#log.list;
    const table = reader.table(segment);
    const sequence = table.firstOf(work.entry);
    // A compacted block's first sequence may be that of an omitted record, whose head is still in
    // memory.
    const isAsWritten = !(segment.isCompacted || segment.isSealed || segment.isDamaged);
    const head = isAsWritten ? reader.heads.find(sequence) : null;
    if (
      head === null ||
      this.#log.nextPresent(sequence) === sequence ||
      work.checkpointed?.has(sequence)
    ) {
      return false;
    }
    // The block before the record has the same first sequence if it contains only tombstones and
    // markers.
    const isLast = work.entry + 1 === table.count || table.firstOf(work.entry + 1) > sequence;
    const length = table.endOf(work.entry) - table.offsetOf(work.entry);
    if (!isLast || sequence > segment.lastSequence || head.length !== length) {
      return false;
    }
    work.lastTimeMicros = head.timeMicros;
    work.lastRestNanos = head.restNanos;
    return true;
  }

  /**
   * Copies the live messages below the sequence `below` that are absent from the segment's file,
   * using the records restored in memory. If one has no restored record, it is reported as missing
   * and the rewrite is abandoned, because in the new file it would look removed. Returns false in
   * that case, and also if this step's byte budget is used up and the caller must call again.
   */
  #copyRestored(work: Work, segment: Segment, below: number): boolean {
    const log = this.#log;
    let budgetBytes = restoredBytesPerBlock;
    for (let at = log.nextPresent(work.next); at < below; at = log.nextPresent(at + 1)) {
      const record = segment.restored?.get(at);
      if (record === undefined) {
        this.#refuse(segment);
        this.#reportMissing(segment, at, below);
        return false;
      }
      if (budgetBytes <= 0) {
        return false;
      }
      work.rewriter.message(record, new DataView(record.buffer), 0);
      work.next = at + 1;
      budgetBytes -= record.length;
    }
    return true;
  }

  #reportMissing(segment: Segment, from: number, below: number): void {
    const log = this.#log;
    for (let at = from; at < below; at = log.nextPresent(at + 1)) {
      if (!segment.restored?.has(at)) {
        log.onMissing(at);
      }
    }
  }

  /**
   * Copies the tombstones of a repaired segment from memory or its footer, because their records
   * may have been damaged.
   */
  #copyKnownRemovals(work: Work, segment: Segment): void {
    if (!segment.isRepaired) {
      return;
    }
    const removed = segment.removed ?? this.#log.list.reader.footer(segment)?.removed;
    removed?.eachRun((first, last) => {
      this.#copyRemoval(work, first, last);
      return true;
    });
    work.rewriter.removalBelow(this.#log.firstSequence);
  }

  /**
   * Only tombstones for earlier segments and remote messages are needed: removed messages of these
   * segments are left out.
   */
  #copyRemoval(work: Work, from: number, to: number): void {
    const first = Math.max(from, this.#log.firstSequence);
    const below = Math.max(work.sources[0]?.firstSequence ?? 0, this.#log.remote?.firstLocal ?? 0);
    const last = Math.min(to, below - 1);
    if (first <= last) {
      work.rewriter.removal(first, last);
    }
  }

  /** A damaged segment stays as it is, so that the next recovery finds the damage again. */
  #refuse(segment: Segment): void {
    this.#refused.add(segment);
    this.#drop();
    this.#schedule(pauseMillis);
    this.#log.onCompacted([segment]);
  }

  #copyRecord(work: Work, bytes: Uint8Array, view: DataView, at: number): void {
    const kind = bytes[at + fieldOffset.kind];
    const sequence = readUint64(view, at + fieldOffset.sequence);
    const operand = readUint64(view, at + fieldOffset.timeMicros);
    const { rewriter } = work;
    if (kind === recordKind.removed) {
      this.#copyRemoval(work, sequence, operand);
    } else if (kind === recordKind.removedBelow) {
      rewriter.removalBelow(sequence);
    } else if (kind !== recordKind.mark) {
      work.lastTimeMicros = operand;
      work.lastRestNanos = view.getUint16(at + fieldOffset.restNanos, true);
      if (kind === recordKind.message && this.#isCopied(work, sequence)) {
        rewriter.message(bytes, view, at);
        work.next = sequence + 1;
      }
    }
  }

  #isCopied({ next, checkpointed }: Work, sequence: number): boolean {
    return (
      this.#log.nextPresent(next) === sequence ||
      (sequence >= next && checkpointed?.has(sequence) === true)
    );
  }

  #finish(work: Work): void {
    if (work.finishing === null) {
      const next = this.#successorOf(work).firstSequence;
      work.rewriter.skip(next, work.lastTimeMicros, work.lastRestNanos);
      work.finishing = work.rewriter.finish();
    }
    if (work.finishing.next().done !== true) {
      this.#schedule(pauseMillis);
      return;
    }
    // The removals of the omitted messages must be durable before their records disappear.
    if (this.#log.written === 0) {
      // Without a change, the log would not sync.
      this.#log.touch(null);
    }
    work.ticket = this.#log.written;
    work.file.sync((failure) => {
      if (this.#work !== work) {
        return;
      }
      if (failure !== null) {
        this.#abandon(failure);
        return;
      }
      work.isSynced = true;
      this.onSynced();
    });
  }

  #successorOf({ sources }: Work): Segment {
    const { segments } = this.#log.list;
    const last = segments.indexOf(required(sources.at(-1), "a compaction has no segment"));
    assert(last >= 0, "a compacted segment is not in the list");
    return required(segments[last + 1], "the active segment cannot be compacted");
  }

  #assertAdjacent({ sources }: Work): void {
    const { segments } = this.#log.list;
    const start = segments.indexOf(required(sources[0], "a compaction has no segment"));
    const areAdjacent = sources.every((source, at) => source === segments[start + at]);
    assert(areAdjacent, "the segments of a compaction are not adjacent");
  }

  /**
   * Replaces the old segments with the new file, once that file and all the removals it reflects
   * are durable.
   */
  #settle(work: Work): void {
    const { disk, files, directories } = this.#deps;
    const { directory } = this.#log;
    const [first] = work.sources;
    if (first === undefined || !this.#areSegmentsListed(work)) {
      this.#drop();
      this.#schedule(pauseMillis);
      return;
    }
    assert(
      work.isSynced && this.#log.synced >= work.ticket,
      "segments are replaced before the sync",
    );
    this.#assertAdjacent(work);
    this.#work = null;
    this.#deps.space.compactionBytes -= work.bytes;
    work.file[Symbol.dispose]();
    files.close(first.path);
    disk.rename(work.file.path, first.path);
    const segment = this.#newSegment(work, first);
    this.#log.replace(work.sources, segment);
    this.keeper?.onRewritten(work.checkpointed !== null);
    if (work.sources.some(({ isRepaired }) => isRepaired)) {
      this.#deps.log.notice(`JetStream: damaged segment ${first.path} has been rewritten`);
    }
    const onSynced = (failure: Error | null): void => {
      const kept = failure ?? failureOf(() => this.#removeOthers(work.sources.slice(1)));
      this.#unremoved--;
      if (kept !== null) {
        this.#deps.log.warn(`JetStream: ${kept.message}: the old segments were not deleted`);
      }
      if (!this.#isOver) {
        this.#log.onCompacted(kept === null ? [] : [segment]);
      }
    };
    this.#unremoved++;
    directories.sync(directory, onSynced);
    this.#schedule(pauseMillis);
  }

  #newSegment(work: Work, first: Segment): Segment {
    const { rewriter, sources } = work;
    const segment = new Segment({
      number: first.number,
      lastNumber: sources.at(-1)?.lastNumber ?? first.lastNumber,
      path: first.path,
      isSealed: this.#log.sealer !== null,
      firstSequence: first.firstSequence,
    });
    segment.lastSequence = maxOf(sources.map(({ lastSequence }) => lastSequence));
    segment.isCompacted = true;
    segment.compactedBelow = work.below;
    segment.keptBytes = Math.max(0, rewriter.end - rewriter.messageBytes);
    segment.end = rewriter.end;
    segment.live = sources.reduce((sum, { live }) => sum + live, 0);
    segment.liveBytes = sources.reduce((sum, { liveBytes }) => sum + liveBytes, 0);
    segment.removed = rewriter.removed;
    segment.removedBelow = rewriter.removedBelow;
    this.#log.list.reader.keepTable(segment, rewriter.table);
    return segment;
  }

  #removeOthers(others: readonly Segment[]): void {
    for (const { path } of others) {
      this.#deps.files.remove(path);
    }
  }

  /**
   * Abandons the current compaction. If its temporary file cannot be removed now, the next startup
   * removes it.
   */
  #drop(): void {
    const work = this.#work;
    this.#work = null;
    if (work !== null) {
      this.#deps.space.compactionBytes -= work.bytes;
      work.file[Symbol.dispose]();
      failureOf(() => this.#deps.disk.remove(work.file.path));
    }
  }
}
