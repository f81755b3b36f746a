// Presents a series of segments as one log of messages and tombstones, with operations to append,
// commit and drop. The owner tells the log which messages are live; the log does not interpret
// them.

import { assert, required } from "../../base/assert.ts";
import { SequenceSet } from "../../base/sequence-set.ts";
import type { TextBytes } from "../../base/text-bytes.ts";
import { failureReasonOf } from "../contained-bug.ts";
import type { Sealer } from "../crypto/sealing.ts";
import type { Committed } from "../file/group-commit.ts";
import { maxSharedWriteBytes, type RedoBatch } from "../redo/redo.ts";
import { headerOf, type Segment } from "../segment/segment.ts";
import { headerBytes } from "../segment/segment-header.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { SegmentLimits } from "../segment/segment-size.ts";
import { ActiveSegment } from "./active-segment.ts";
import { type ClosedBatch, finishSegment } from "./closed-batch.ts";
import { type CompactedLog, LogCompaction, type RemoteHead } from "./log-compaction.ts";
import type { LogDeps } from "./log-deps.ts";
import { type ErasingLog, type ErasureResult, LogErasing } from "./log-erasing.ts";
import {
  assertAppendable,
  assertTickets,
  assertUnlisted,
  auditDrop,
  auditWrite,
} from "./log-invariants.ts";
import type { LogOwner, SegmentedLogContext } from "./log-owner.ts";
import { LogPurging, type PurgingLog } from "./log-purging.ts";
import type { LogCheckpoint } from "./log-recovery.ts";
import { LogSync } from "./log-sync.ts";
import { type LogEnd, LogWriter } from "./log-writer.ts";
import { PendingRemovals } from "./pending-removals.ts";
import type { MessageContent } from "./record.ts";
import { RedoPreference } from "./redo-preference.ts";
import { WriteAhead } from "./write-ahead.ts";
import { WriteSchedule } from "./write-schedule.ts";

/** The approximate memory use of a log's objects. */
const logBytes = 1500;

export class SegmentedLog implements Committed, CompactedLog, ErasingLog, PurgingLog {
  readonly directory: string;
  readonly sealer: Sealer | null;
  readonly #deps: LogDeps;
  readonly #isRelaxed: boolean;
  readonly #schedule: WriteSchedule;
  readonly #owner: LogOwner;
  readonly list: SegmentList;
  readonly #writer: LogWriter;
  readonly #sync: LogSync;
  readonly #preference: RedoPreference;
  readonly #ahead: WriteAhead = new WriteAhead();
  readonly #erasing: LogErasing;
  readonly #purging: LogPurging;
  readonly compaction: LogCompaction;
  readonly #active: ActiveSegment;
  /**
   * The batches of `closeBatch` that are not written yet, oldest first. The Raft log's limit of
   * unsynced bytes bounds them.
   */
  readonly #closed: ClosedBatch[] = [];
  /** True while there are changes in no written or closed batch. */
  #hasBatch = false;
  #isMarked = false;
  readonly #removals: PendingRemovals = new PendingRemovals();
  /** The first live sequence, which is stored in the header of each new segment. */
  firstSequence: number;
  /** The total size of the live records of all segments. */
  liveBytes = 0;
  /**
   * The tickets of the last change that was accepted, written to the file, reported as durable, and
   * synced. None decreases, and synced <= durable <= #flushed <= written. Only a relaxed log has
   * `durable` above `synced`. While the owner's `onSynced` runs, `durable` has yet to follow
   * `synced`.
   */
  written = 0;
  #flushed = 0;
  durable = 0;
  synced = 0;
  failure: string | null = null;
  /**
   * While true, changes are accepted but not written. The owner notifies the group commit when it
   * clears this.
   */
  isPaused = false;
  /**
   * Like `isPaused`, while the owner stores something that must be durable before the pending
   * changes.
   */
  isBlocked = false;
  /** Like `isPaused`, while the Raft log has not synced the pending changes. */
  isSuspended = false;
  /**
   * Set if the owner keeps the oldest messages elsewhere. The owner then decides when segments are
   * dropped.
   */
  remote: RemoteHead | null = null;
  segmentLimits: SegmentLimits;

  constructor(context: SegmentedLogContext, owner: LogOwner) {
    const { deps, directory, sealer, list } = context;
    this.#deps = deps;
    this.directory = directory;
    this.sealer = sealer;
    this.#isRelaxed = context.isRelaxed;
    const isReplayable = context.isReplayable === true;
    this.#schedule = new WriteSchedule(deps, this, isReplayable);
    this.#owner = owner;
    this.list = list;
    this.firstSequence = context.firstSequence;
    this.segmentLimits = deps.segmentLimits;
    this.compaction = new LogCompaction(deps, this);
    this.#erasing = new LogErasing(deps, this, this.compaction);
    this.#purging = new LogPurging(deps, this, owner);
    deps.assets.opened();
    this.liveBytes = list.liveBytes;
    this.#active = new ActiveSegment(context);
    const { reader } = list;
    // Most replicas are followers, which read little of what they write.
    this.#writer = new LogWriter(deps, reader, sealer, this.active, context, !isReplayable);
    this.#sync = new LogSync(deps, directory, {
      onSynced: (ticket) => this.#attempt(() => this.#onSynced(ticket)),
      onWritten: (ticket) => this.#attempt(() => this.#becomeDurable(ticket)),
      onFailed: (reason) => this.fail(reason),
    });
    this.#preference = new RedoPreference(deps, this.#sync);
    this.#sync.setEnd(this.active.number, this.active.end, context.tail);
    this.compaction.start();
    this.#purging.resume(this.#firstNeeded);
  }

  get commitsInParts(): boolean {
    const isLong = this.#writer.pendingBytes >= this.#deps.partSyncBytes;
    return this.#isRelaxed || (isLong && !this.#sync.isRunning);
  }

  // A compacted file has no identity of its own: compacting it again can produce the same header.
  get canShareSync(): boolean {
    return (
      this.#hasBatch &&
      !this.#isRelaxed &&
      (this.#writer.pendingBytes <= maxSharedWriteBytes || this.prefersRedo) &&
      this.#sync.canShare(this.active.path) &&
      !this.#sync.isBehind &&
      !this.active.isCompacted &&
      !this.#purging.needsMarker &&
      !this.isErasing
    );
  }

  get prefersRedo(): boolean {
    return this.#preference.appliesTo(this.#writer.pendingBytes) && !this.isErasing;
  }

  get active(): Segment {
    return this.#active.segment;
  }

  nextPresent(from: number): number {
    return this.#owner.nextPresent(Math.max(from, this.remote?.savedFirstLocal ?? 0));
  }

  onMissing(sequence: number): void {
    this.#owner.onMissing(sequence);
  }

  isUnfinished(segment: Segment): boolean {
    return (
      segment === this.active || segment === this.#active.finished || this.#isInClosedBatch(segment)
    );
  }

  /** Whether the segment has a file with everything up to its `end`. */
  hasFile(segment: Segment): boolean {
    return (segment !== this.active || !this.#active.isNew) && !this.#isInClosedBatch(segment);
  }

  #isInClosedBatch(segment: Segment): boolean {
    return this.#closed.some((one) => one.records.segment === segment || one.finished === segment);
  }

  /** True if the log has at least one file. */
  get isBegun(): boolean {
    return !this.#active.isNew || this.list.segments.length > 1;
  }

  /** The log's memory use, excluding cached blocks and tables. */
  get memoryBytes(): number {
    return this.list.memoryBytes + logBytes;
  }

  /** Returns the log's state up to its end, or null if there are unwritten changes. */
  checkpoint(): LogCheckpoint | null {
    const { active } = this;
    if (this.#active.isNew || this.#hasBatch || active.table === null) {
      return null;
    }
    return {
      salt: this.list.reader.salt,
      segment: active.number,
      offset: active.end,
      nextSequence: this.#writer.nextSequence,
      segments: this.list.segments,
      table: active.table,
      removed: active.removed ?? new SequenceSet(),
      removedBelow: active.removedBelow,
    };
  }

  // --- writing

  /**
   * `previous` is the previous sequence on the subject: 0 if none, -1 if unknown. `isSameChange`
   * reuses the last change's ticket.
   */
  append(
    content: MessageContent,
    subject: TextBytes,
    previous: number,
    isSameChange = false,
  ): void {
    if (!isSameChange) {
      this.#change();
    }
    const length = this.#writer.message(content, subject, previous);
    const { active } = this;
    active.live++;
    active.liveBytes += length;
    this.liveBytes += length;
    this.#schedule.batchGrown(this.#writer.pendingBytes);
    if (this.#writer.hasBecomeLong(length) && !this.#isRelaxed) {
      this.#deps.group.soon(this);
    }
  }

  /**
   * Removes a message whose record has `length` bytes. The tombstone is written with this turn's
   * batch.
   */
  remove(sequence: number, length: number): void {
    this.#change();
    this.uncount(sequence, length);
    this.#removals.addRange(sequence, sequence);
  }

  /**
   * Like `remove`, for `count` messages of one segment, without a tombstone. `removeBelow` or
   * `removeUncounted` must cover them.
   */
  uncount(sequence: number, length: number, count = 1): void {
    const segment = this.list.segmentOf(sequence);
    if (segment !== null) {
      this.liveBytes -= length;
      segment.live -= count;
      segment.liveBytes -= length;
      this.compaction.note(segment);
    }
  }

  /**
   * Records that all messages below `first` are removed, whether or not they were removed
   * individually.
   */
  removeBelow(first: number): void {
    this.#change();
    this.#removals.addBelow(first);
    this.firstSequence = Math.max(this.firstSequence, first);
  }

  /** Resets the live counts of all segments to zero. */
  uncountAll(): void {
    this.liveBytes = 0;
    this.list.uncountAll();
  }

  /** Has the records of the removed messages below `below` leave all files within half a minute. */
  erasePurged(below: number): void {
    this.#purging.want(Math.min(below, this.#firstNeeded));
    if (!this.#isRelaxed) {
      this.#deps.group.redo?.expireCopies();
    }
  }

  /** No live message and no future record has a lower sequence. */
  get #firstNeeded(): number {
    return Math.min(this.firstSequence, this.#writer.nextSequence);
  }

  /** Overwrites a removed message on disk once its removal is durable. */
  erase(sequence: number): void {
    this.#erasing.noteErasure();
    this.#owner.onErasing();
    this.#erasing.want(sequence);
  }

  /**
   * Like `erase`, for a message that was removed earlier, if its record is still stored. Throws
   * DiskError.
   */
  eraseRemoved(sequence: number): void {
    if (this.#erasing.blockWith(sequence) !== null) {
      this.touch(null);
      this.erase(sequence);
    } else if (sequence < this.firstSequence) {
      this.#owner.onErasing();
    }
  }

  /**
   * Calls `onDone` when the messages erased so far are in no file, even after a power failure. Only
   * `sequence` can fail it.
   */
  whenErased(sequence: number, onDone: (result: ErasureResult) => void): void {
    this.#erasing.whenDone(sequence, onDone);
    if (this.isErasureAwaited) {
      this.compaction.expediteErasure();
    }
    if (this.#isRelaxed && this.isErasureAwaited) {
      this.syncWritten();
    }
  }

  get isErasureAwaited(): boolean {
    return this.#erasing.isAwaited;
  }

  onCompacted(failed: readonly Segment[]): void {
    if (this.failure === null && this.#erasing.isPending) {
      this.#attempt(() => this.#erasing.onCompacted(failed));
    }
  }

  touch(path: string | null): void {
    if (path !== null) {
      this.#sync.touched(path);
    }
    this.skipTo(this.#writer.nextSequence);
  }

  /**
   * Writes a tombstone for messages that are not counted in any segment, such as lost or remote
   * ones, or that the caller passes to `uncount`.
   */
  removeUncounted(first: number, last: number): void {
    this.#change();
    this.#removals.addRange(first, last);
  }

  /**
   * Adds a record that the segment's file lacks. It stays in memory until the segment is rewritten.
   */
  restore(segment: Segment, sequence: number, record: Uint8Array<ArrayBuffer>): void {
    segment.restored ??= new Map();
    segment.restored.set(sequence, record);
    segment.firstSequence = Math.min(segment.firstSequence, sequence);
    segment.lastSequence = Math.max(segment.lastSequence, sequence);
    this.list.forgetHint();
    // A replica that had diverged has the head of another message under this sequence.
    this.list.reader.heads.forgetBelow(Number.POSITIVE_INFINITY);
    this.compaction.restored(segment);
  }

  /** Rewrites a damaged segment with its readable and restored records. */
  repair(segment: Segment): void {
    segment.isRepaired = true;
    this.finish(segment);
    this.compaction.want(segment);
  }

  /** Appends nothing more to this segment. Also causes a sync, which a rewrite waits for. */
  finish(segment: Segment): void {
    this.#active.mustRoll ||= segment === this.active;
    this.touch(null);
  }

  skipTo(next: number): void {
    this.#change();
    this.#writer.skip(next);
  }

  /** Continues after messages that are stored elsewhere. */
  skipAfter(last: Omit<LogEnd, "nextSequence" | "tail"> & { readonly lastSequence: number }): void {
    this.#writer.lastTimeMicros = last.lastTimeMicros;
    this.#writer.lastRestNanos = last.lastRestNanos;
    this.skipTo(last.lastSequence + 1);
  }

  flush(batch?: RedoBatch): void {
    this.#failWith(this.#flushNow(batch));
  }

  /**
   * Ends the pending batch of a suspended log, so that `writeClosed` can write it without later
   * changes. Returns its ticket.
   */
  closeBatch(): number {
    assert(this.isSuspended && this.#isRelaxed, "a batch is closed in a log that may write");
    if (this.#hasBatch && this.failure === null && !this.#isStopped) {
      this.#attempt(() => {
        this.#closed.push(this.#close());
        this.#writer.endBlock();
        this.#owner.onWritten();
      });
    }
    return this.written;
  }

  writeClosed(ticket: number): void {
    while (this.failure === null && (this.#closed[0]?.ticket ?? Infinity) <= ticket) {
      this.#attempt(() => {
        // The batch's sync marker does not count, because the durable position may have advanced
        // since.
        this.#store(required(this.#closed.shift(), "a closed batch"), false);
        this.#makeDurable();
      });
    }
  }

  syncWritten(): void {
    if (this.failure === null && !this.#sync.isRunning) {
      this.#attempt(() => this.#sync.start(this.#flushed));
    }
  }

  /**
   * Fails the log: it accepts no more changes, none becomes durable, and no segment is rewritten.
   */
  fail(reason: string): void {
    if (this.failure === null) {
      this.failure = reason;
      this.#sync.abandon();
      this.#erasing.interrupt();
      this.#purging.close();
      this.compaction.close();
      this.#writer.leaveBudget();
      this.#deps.group.forget(this);
      this.#owner.onFailed(reason);
    }
  }

  /** Fails the log after a disk error or a bug in work that no stream's guard covers. */
  failAfter(error: unknown): void {
    this.fail(failureReasonOf(error, this.#deps.log, this.directory));
  }

  /** Resolves when all changes are durable or the log has failed. */
  async settle(): Promise<void> {
    this.#erasing.interrupt();
    this.#purging.close();
    // Yield first, so that no callback runs inside the owner's call.
    await Promise.resolve();
    while (
      this.failure === null &&
      (this.#hasBatch || this.#sync.isRunning || !this.#sync.isSelfContained)
    ) {
      if (this.#erasing.releasing !== null) {
        await this.#erasing.releasing;
      }
      if (!this.#sync.isRunning) {
        this.flush();
        this.syncWritten();
      }
      await this.#sync.ended();
    }
    if (this.failure === null && !this.#active.isNew) {
      this.#attempt(() => this.#cutAhead(this.active));
    }
  }

  /** Closes the files. No callback runs afterwards. */
  release(): void {
    this.#writer.leaveBudget();
    this.#deps.group.forget(this);
    this.#deps.assets.closed(this.failure === null);
    this.compaction.close();
    for (const segment of this.list.segments) {
      this.#forget(segment);
    }
    this.list.reader.heads.forgetBelow(Number.POSITIVE_INFINITY);
    this.list.forgetHint();
  }

  // --- dropping

  /** Drops the leading segments without live messages. */
  dropHead(): void {
    if (this.remote === null) {
      for (const segment of this.list.takeEmptyHead()) {
        if (this.#deps.isAudited) {
          auditDrop(this, this.nextPresent(segment.firstSequence));
        }
        // The bytes of lost messages stay counted until their segment goes.
        this.liveBytes -= segment.liveBytes;
        this.#forget(segment);
        this.#owner.onDropped(segment);
      }
    }
    this.list.evictBelow(this.firstSequence);
  }

  /** Deletes the file of a dropped segment once the changes so far are durable. */
  deleteLater(segment: Segment): void {
    assertUnlisted(this, segment);
    if (!this.#hasBatch && this.failure === null) {
      this.touch(null);
    }
    this.#sync.removeLater(segment.path, this.written);
  }

  /**
   * Takes leading segments out of the log, whatever they contain. Their files stay until
   * `deleteFiles` is called.
   */
  takeHead(count: number): readonly Segment[] {
    assert(count < this.list.segments.length, "the active segment cannot leave the log");
    const taken = this.list.takeHead(count);
    for (const segment of taken) {
      this.liveBytes -= segment.liveBytes;
      this.#forget(segment);
    }
    return taken;
  }

  /** Throws DiskError. */
  deleteFiles(taken: readonly Segment[]): void {
    for (const segment of taken) {
      const { path } = segment;
      assertUnlisted(this, segment);
      this.#sync.forget(path);
      if (this.#deps.disk.exists(path)) {
        this.#deps.files.remove(path);
      }
    }
  }

  /** Replaces segments with their compacted version. */
  replace(sources: readonly Segment[], by: Segment): void {
    this.list.replace(sources, by);
    for (const old of sources) {
      this.#forget(old);
      this.#sync.forget(old.path);
    }
  }

  // --- internals

  // A sync may overlap another only if the active segment's file exists, because recovery looks for
  // a torn tail in the last segment; and only if no erase is pending, because a message to erase
  // must precede the sync marker of the batch that removed it. `canShareSync` implies both.
  #mayWrite(isShared: boolean): boolean {
    const mayOverlap = !this.#active.isNew && !this.#erasing.needsMarker && this.#sync.hasRoom;
    const isLong = this.#writer.pendingBytes >= this.#deps.secondSyncBytes;
    const maySync =
      !this.#sync.isRunning || isShared || (mayOverlap && isLong && !this.prefersRedo);
    return !(this.#isStopped || this.isSuspended) && (this.#isRelaxed || maySync);
  }

  get #isStopped(): boolean {
    return this.isPaused || this.isBlocked || this.#erasing.releasing !== null;
  }

  get isErasing(): boolean {
    return this.#erasing.isRecent;
  }

  #change(): void {
    this.written++;
    if (!this.#hasBatch) {
      this.#beginBatch();
    }
  }

  /**
   * Starts a batch: rolls the segment if it is full, reserves the sync marker, and registers with
   * the group commit.
   */
  #beginBatch(): void {
    this.#hasBatch = true;
    this.#preference.onBatchBegun();
    const isFull = this.#active.isFull(this.segmentLimits, this.liveBytes);
    this.list.reader.heads.onBatchBegun(this.active, isFull, this.segmentLimits);
    if (isFull) {
      this.#writer.moveTo(this.#active.roll(this.#writer.nextSequence));
    }
    this.#isMarked = !this.#isRelaxed || this.#sync.hasMoved;
    if (this.#isMarked) {
      this.#writer.reserveMarker();
    }
    if (this.#active.isNew) {
      // Earlier segments may be deleted, so each segment records the next sequence and the last
      // timestamp itself.
      this.#writer.skip(this.#writer.nextSequence);
    }
    this.#schedule.batchBegun(this.#active.isNew);
  }

  #write(batch?: RedoBatch): void {
    assert(this.#closed.length === 0, "a batch would overtake a closed one");
    this.#store(this.#close(), this.#isMarked, batch);
    this.#owner.onWritten();
    if (batch === undefined) {
      this.#makeDurable();
    }
  }

  #close(): ClosedBatch {
    assertTickets(this, this.#flushed, this.#isRelaxed);
    assertAppendable(this, this.#active.isNew, this.#sync, this.#closed.at(-1)?.records.end);
    this.#owner.beforeWrite();
    const { active, firstSequence } = this;
    const { checksum, isAudited } = this.#deps;
    const { finished } = this.#active;
    this.#removals.write(this.#writer, active);
    const log = { salt: this.list.reader.salt, firstSequence, previousEnd: finished?.end ?? 0 };
    const header = this.#active.isNew ? headerOf(active, log, checksum) : null;
    const { segment, offset } = this.#sync;
    const durable = { segment, offset, isRelaxed: this.#isRelaxed };
    const records = this.#writer.takeParts(active.end, durable);
    this.#hasBatch = false;
    this.#active.batchClosed();
    if (isAudited) {
      auditWrite(this, records.parts, records.end, checksum);
    }
    return { records, ticket: this.written, header, finished };
  }

  #store(closed: ClosedBatch, isMarked: boolean, batch?: RedoBatch): void {
    const { records, header, finished } = closed;
    const { segment, parts, start, end } = records;
    const { path, number } = segment;
    const { files, clock } = this.#deps;
    if (finished !== null) {
      this.#cutAhead(finished);
      finishSegment(this.#deps, this.list.reader, this.sealer, finished, segment);
      this.compaction.note(finished);
    }
    if (header !== null) {
      this.#sync.makeDirectory();
      files.file(path, "create").writeAll([header, ...parts], 0);
      this.#sync.madeFile();
    } else if (this.#isRelaxed || batch !== undefined || this.#deps.space.isLow) {
      files.file(path).writeAll(parts, start);
    } else {
      this.#ahead.write(files.file(path), parts, start, clock.monotonicMillis());
    }
    if (this.#purging.needsMarker && batch === undefined) {
      this.#purging.writeMarker();
      this.#sync.madeFile();
    }
    this.#flushed = closed.ticket;
    this.#sync.wrote(path, number, end, isMarked);
    this.#preference.onWritten(number, start, end);
    if (batch !== undefined) {
      // The parts are valid only until their blocks are released.
      this.#sync.share(closed.ticket, batch, {
        path,
        headBytes: headerBytes,
        offset: start,
        parts,
      });
    }
    this.#writer.onPartsWritten(records);
  }

  /** Throws DiskError. */
  #cutAhead(segment: Segment): void {
    // A relaxed log preallocates nothing, and its segment's end includes the closed batches.
    assert(
      this.#isRelaxed || this.#sync.endsAt(segment.number, segment.end),
      "a segment would not be truncated at the end of its last write",
    );
    this.#ahead.cut(this.#deps.files.file(segment.path), segment.end);
  }

  #makeDurable(): void {
    if (!this.#isRelaxed) {
      this.#sync.start(this.#flushed);
      return;
    }
    this.#syncRelaxed();
    this.#writer.releaseTail();
    if (!this.#sync.awaitsWrites(this.#flushed)) {
      this.durable = this.#flushed;
      this.#owner.onDurable();
    }
  }

  #becomeDurable(ticket: number): void {
    if (ticket > this.durable) {
      assert(
        ticket <= (this.#isRelaxed ? this.#flushed : this.synced),
        "a change would be acknowledged before it is durable",
      );
      this.durable = ticket;
      this.#owner.onDurable();
    }
  }

  #syncRelaxed(): void {
    this.#deps.group.syncLater(this);
    if (this.isErasureAwaited) {
      this.syncWritten();
    }
  }

  #onSynced(ticket: number): void {
    if (this.failure !== null) {
      return;
    }
    assert(this.synced <= ticket && ticket <= this.#flushed, "a sync has ended out of order");
    if (!this.#hasBatch) {
      this.#writer.releaseTail();
    }
    const { group } = this.#deps;
    const willShare = group.willShare(this);
    if (willShare) {
      group.mark(this);
    }
    // Write the waiting batch first, so that the disk works while the owner is notified.
    const failure = this.#isRelaxed || willShare ? null : this.#flushNow();
    this.synced = Math.max(this.synced, ticket);
    this.#owner.onSynced();
    if (failure === null) {
      this.compaction.onSynced();
    }
    this.#becomeDurable(ticket);
    this.#failWith(failure);
    if (this.failure !== null) {
      return;
    }
    if (this.#erasing.isPending || this.#active.mustRoll) {
      this.#erase();
    }
    // Reschedule data that was written during this sync and missed its own sync because this one
    // was running.
    if (this.#isRelaxed && this.#sync.isBehind) {
      this.#syncRelaxed();
    }
  }

  /**
   * Erases messages that a durable sync marker covers. The marker before the removal does; a
   * relaxed log may need a later one.
   */
  #erase(): void {
    const marked = this.#isRelaxed ? this.#sync.marked : this.synced;
    this.#attempt(() => this.#erasing.advance(marked, this.synced));
    if ((this.#erasing.needsMarker || this.#active.mustRoll) && !this.#hasBatch) {
      this.#beginBatch();
    }
  }

  /**
   * Writes the pending batch if that is allowed now. Returns the reason why the log must fail, or
   * null.
   */
  #flushNow(batch?: RedoBatch): string | null {
    try {
      if (this.#hasBatch && this.failure === null && this.#mayWrite(batch !== undefined)) {
        this.#write(batch);
      }
      return null;
    } catch (error) {
      return failureReasonOf(error, this.#deps.log, this.directory);
    }
  }

  #failWith(reason: string | null): void {
    if (reason !== null) {
      this.fail(reason);
    }
  }

  /** Any disk error or bug fails the log permanently. */
  #attempt(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.failAfter(error);
    }
  }

  #forget(segment: Segment): void {
    const { cache, files } = this.#deps;
    this.compaction.forget(segment);
    this.list.reader.forgetBlocks(segment);
    if (segment.table !== null) {
      cache.remove(segment.table);
    }
    files.close(segment.path);
  }
}
