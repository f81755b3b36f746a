// Stores the Raft logs of all groups of a server in one journal, so that a turn costs one write and
// one sync however many groups changed. Several batches may be in flight, and they become durable
// in order.

import { assert, required } from "../../base/assert.ts";
import type { Gradual } from "../../base/gradual.ts";
import { newToken } from "../../base/ids.ts";
import { traceUnlessFatal } from "../../base/input-guard.ts";
import { clearList, pushAll } from "../../base/lists.ts";
import { failureOf, ServerError } from "../../base/server-error.ts";
import type { DiskFile } from "../../ports/disk.ts";
import type { RaftLog } from "../../raft/log.ts";
import type { Changes, SavedMember } from "../../raft/member-store.ts";
import { type MemberId, noMember } from "../../raft/members.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import { newSalt } from "../../storage/log/record-checksum.ts";
import { type Spare, WalFile } from "../../storage/wal/wal-file.ts";
import { WalWriter } from "../../storage/wal/wal-writer.ts";
import { BatchDelay } from "./batch-delay.ts";
import { BatchWriter, entryBytesOf } from "./batch-layout.ts";
import { JournalGroup } from "./journal-group.ts";
import { type FoundJournal, recoverJournal } from "./journal-recovery.ts";
import { encodeSegmentHead, segmentName, segmentSalt } from "./journal-segment.ts";
import { type Watermark, WatermarkFile, watermarkPath } from "./watermark.ts";

/** A new segment is started when the current one reaches this size. */
const maxSegmentBytes = 16 * 1024 * 1024;
/**
 * One turn encodes or writes at most this share of a segment. A larger batch takes several turns.
 */
const stepShare = 1 / 4;
/**
 * Beyond this many segments, the live entries of the oldest are rewritten so that it can be
 * deleted.
 */
const maxSegments = 8;
/** Fewer bytes of obsolete entries than this are not worth a rewrite or a new segment. */
const minFreedBytes = 2 * 1024 * 1024;
/**
 * Limits the batch buffer that is kept until the next `rest`. Faulting in new pages costs more than
 * copying data into them.
 */
const maxBusyBytes = 16 * 1024 * 1024;
/** A rewrite must free at least this many times the bytes that it writes. */
const minGain = 4;
/**
 * With this many batches between two calls of `rest`, the last segment is still filling, and ending
 * it early would only cause rewrites. A follower outside the quorum writes few batches.
 */
const minBusyBatches = 5;
/** Retired segments that are kept to be overwritten, if the volume has space for as many again. */
const maxSpares = 4;
/** After this many calls of `rest` without load, the journal gives up its recycled files. */
const maxQuietRests = 10;
const ownerLength = 12;
/**
 * The last segment is extended sparsely by this much beyond its content. The amount doubles with
 * each extension.
 */
const minReserveBytes = 64 * 1024;
const maxReserveBytes = 8 * 1024 * 1024;
/**
 * How far the term ceiling is raised above the highest term, so that few elections have to wait for
 * its sync.
 */
const termHeadroom = 64;
/** Without a watermark, lost batches are assumed to have contained fewer elections than this. */
const maxLostTerms = 1024;
const noGroups: readonly string[] = [];

export interface JournalOptions {
  readonly deps: LogDeps;
  readonly directory: string;
  /** Encrypts log entries. Group names and membership summaries stay in plaintext. */
  readonly sealer: Sealer | null;
  /**
   * Overrides the segment size, so that tests reach rollovers and large batches with little data.
   */
  readonly segmentBytes?: number;
}

export interface JournalOwner {
  /**
   * Reports that all changes up to `ticket` are durable. Later changes wait for the owner's next
   * call of `flush`.
   */
  onDurable(ticket: number): void;
  /** Reports that no further change will become durable. Called at most once. */
  onFailed(reason: string): void;
}

export interface FoundGroup {
  readonly member: MemberId;
  readonly saved: SavedMember;
}

/** What the watermark may record once a batch is durable. */
interface Progress
  extends Pick<Watermark, "batch" | "firstSegment" | "lastSegment" | "reservedBytes"> {
  readonly ticket: number;
}

export class Journal {
  /** The server's peer ID. It changes if the journal is lost. */
  readonly owner: string;
  readonly found: Map<string, FoundGroup> = new Map();
  readonly #options: JournalOptions;
  readonly #segmentBytes: number;
  readonly #owner: JournalOwner;
  readonly #wal: WalWriter;
  readonly #writer: BatchWriter;
  readonly #delay: BatchDelay;
  readonly #watermark: WatermarkFile;
  readonly #groups: Map<string, JournalGroup> = new Map();
  readonly #touched: JournalGroup[] = [];
  /**
   * In ascending order, and never empty after the constructor. All are above those in `#retired`
   * and below `#nextSegment`.
   */
  #segments: number[];
  /**
   * The segments that this process has begun. Only they are appended to, so batches after a torn
   * one never come back.
   */
  readonly #files: Map<number, WalFile> = new Map();
  readonly #spares: Spare[] = [];
  /** Segments below this number may contain erased messages, and are not recycled. */
  #recycleFrom = 0;
  #quietRests = 0;
  #nextSegment: number;
  /** True if the next batch must start a new segment. */
  #isEnded = true;
  readonly #salt: bigint;
  #segmentSalt = 0n;
  /** Where the batches of the last segment ended at startup. */
  readonly #recoveredEnd: number;
  /**
   * The length to which this process last extended a segment. The length found at startup may not
   * be durable.
   */
  #reserved = { segment: 0, bytes: 0 };
  #reserveBytes = minReserveBytes;
  #nextBatch: number;
  /** The ticket of the last change that was accepted. */
  #written = 0;
  /** The batches that are not durable yet, oldest first. */
  readonly #inFlight: Progress[] = [];
  #durable: Progress;
  /** Segments that no group needs. They are deleted once the watermark durably records that. */
  #retired: number[] = [];
  /** The watermark's `mayLackGroups` flag is cleared when this ticket is durable. */
  #confirmedAt: number = Number.POSITIVE_INFINITY;
  /** The watermark has a new reserved length that must not wait for the periodic sync. */
  #isSyncDue = false;
  /** True if the next batch already contains rewritten logs. */
  #hasRewrites = false;
  /** The value of `#nextBatch` when old segments were last considered for freeing. */
  #plannedAt = -1;
  #batchesSinceRest = 0;
  #failure: string | null = null;
  /** The remaining steps of a large batch, before its sync. */
  #steps: Gradual<void> | null = null;
  readonly #writeBatch = (): void => this.#write();
  readonly #advanceWatermark = (): void => this.#writeWatermark();

  /** Throws ServerError if the journal cannot be read. */
  constructor(options: JournalOptions, owner: JournalOwner) {
    const { deps, directory, sealer } = options;
    this.#options = options;
    this.#owner = owner;
    this.#segmentBytes =
      options.segmentBytes ?? Math.min(maxSegmentBytes, deps.space.maxSegmentBytes);
    this.#delay = new BatchDelay(deps.timers, () => this.flush());
    this.#writer = new BatchWriter(
      deps.checksum,
      sealer,
      deps.cache.buffers.scratch,
      deps.copyBytes,
    );
    const recovered = recoverJournal(deps, directory, sealer);
    this.#segments = [...recovered.segments];
    this.#recoveredEnd = recovered.end;
    this.#nextSegment = recovered.nextSegment;
    this.#nextBatch = Math.max(1, recovered.nextBatch);
    this.owner = recovered.identity?.owner ?? newToken(deps.random, ownerLength);
    this.#salt = recovered.identity?.salt ?? newSalt(deps.random);
    if (this.#segments.length === 0) {
      this.#create();
    }
    const watermark = this.#watermarkAfter(recovered);
    this.#isEnded ||= watermark.rewriteBelow >= this.#nextSegment;
    this.#watermark = new WatermarkFile(deps, watermarkPath(directory), watermark);
    this.#durable = this.#progress();
    for (const [name, history] of recovered.groups) {
      const restored = history.restore();
      const member = history.last?.member ?? noMember;
      if (restored !== null && member !== noMember) {
        this.#groups.set(name, new JournalGroup(name, member, restored, history.position));
        const saved = history.mayBeStale ? this.markTruncated(name, restored) : restored;
        this.found.set(name, { member, saved });
      }
    }
    if (recovered.hasLost) {
      deps.log.error(
        `Replication: the journal in ${directory} is truncated or damaged; the affected replicas do not vote until they have caught up with their peers`,
      );
    }
    this.#wal = new WalWriter(deps, directory, this.#segmentBytes, {
      beforeSync: (opened, file) => this.#reserve(opened, file),
      onDurable: () => this.#onDurable(),
      onFailed: (reason) => this.#fail(reason),
    });
  }

  get failure(): string | null {
    return this.#failure;
  }

  /** True while no further batch can be written. New changes wait until one has become durable. */
  get isBusy(): boolean {
    return this.#failure === null && (!this.#wal.hasRoom || this.#steps !== null);
  }

  get #isAllDurable(): boolean {
    return this.#inFlight.length === 0 && this.#touched.length === 0;
  }

  /** True if changes wait for `flush`, or logs for `complete`. */
  get hasWork(): boolean {
    return this.#delay.isDue || this.stragglers().length > 0;
  }

  /**
   * True if batches were lost, so that a group missing from `found` may nevertheless have voted
   * here.
   */
  get mayLackGroups(): boolean {
    return this.#watermark.value.mayLackGroups && this.#confirmedAt === Number.POSITIVE_INFINITY;
  }

  /** Declares that every group assigned to this server has been found or begun again. */
  confirmGroups(): void {
    this.#confirmedAt = this.#written;
    if (this.#isAllDurable) {
      this.#recordDurable();
    }
  }

  get isReceivingSnapshot(): boolean {
    return this.#watermark.value.isReceivingSnapshot;
  }

  set isReceivingSnapshot(isReceiving: boolean) {
    if (isReceiving !== this.isReceivingSnapshot) {
      this.#watermark.value.isReceivingSnapshot = isReceiving;
      this.#attempt(() => this.#watermark.write());
    }
  }

  /** No group has ever stored a higher term on this server, not even in a lost batch. */
  get termCeiling(): number {
    return this.#watermark.value.termCeiling;
  }

  /** Records that a group's log was once longer, and returns the state to resume it with. */
  markTruncated(name: string, { log, state: { hasPartialCopy } }: SavedMember): SavedMember {
    const state = {
      term: this.termCeiling,
      vote: noMember,
      lostTerm: this.termCeiling,
      ...(hasPartialCopy && { hasPartialCopy }),
    };
    const { lastIndex, lastTerm } = log;
    this.change(name, { change: 0, state, writes: [], lastIndex, lastTerm });
    return { state, log };
  }

  /**
   * Starts a new segment and deletes all existing ones, after their live entries have been
   * rewritten.
   */
  rewrite(): void {
    this.#stopRecycling();
    this.#isEnded = true;
    this.#watermark.value.rewriteBelow = this.#nextSegment;
    this.#attempt(() => this.#watermark.write());
  }

  /** Adds a new replica. Returns the ticket with which it becomes durable. */
  begin(name: string, member: MemberId, saved: SavedMember): number {
    const group = new JournalGroup(name, member, saved);
    // Supersede any records of an earlier replica of this group.
    group.complete(saved.log);
    return this.#touch(group);
  }

  change(name: string, changes: Changes): number {
    const group = this.#groups.get(name);
    assert(group !== undefined, "cannot change a group that is not in the journal");
    group.change(changes);
    return this.#touch(group, changes);
  }

  /** Removes a replica, including its vote. This must only be done on an explicit request. */
  remove(name: string): number {
    const group = this.#groups.get(name);
    if (group === undefined) {
      return 0;
    }
    group.summary.member = noMember;
    return this.#touch(group);
  }

  /**
   * The groups that still need a segment which is due for deletion. The caller passes some or all
   * of them to `complete`.
   */
  stragglers(): readonly string[] {
    const { rewriteBelow } = this.#watermark.value;
    if (this.#firstSegment >= rewriteBelow || this.#hasRewrites || this.#failure !== null) {
      return noGroups;
    }
    const names: string[] = [];
    for (const { name, neededFrom, member } of this.#groups.values()) {
      if (neededFrom < rewriteBelow && member !== noMember) {
        names.push(name);
      }
    }
    return names;
  }

  complete(name: string, log: RaftLog): void {
    const group = this.#groups.get(name);
    if (group !== undefined) {
      group.complete(log);
      this.#hasRewrites = true;
      this.#touch(group);
    }
  }

  /**
   * Makes the next `flush` write a batch even if nothing has changed, in order to measure the disk.
   */
  probe(): void {
    const group = this.#groups.values().find(({ member }) => member !== noMember);
    if (group !== undefined && this.#failure === null) {
      this.#touch(group);
    }
  }

  /** Writes the pending changes, unless the journal is busy. */
  flush(): void {
    if (this.#spares.length > 0 && this.#options.deps.space.isLow) {
      this.#stopRecycling();
    }
    if (this.#delay.isDue && !this.isBusy) {
      this.#attempt(this.#writeBatch);
    }
  }

  /**
   * Called about once a second. Releases the memory of large batches, frees old segments and syncs
   * the watermark.
   */
  rest(): void {
    this.#writer.trim(0);
    const isBusy = this.#batchesSinceRest >= minBusyBatches;
    this.#quietRests = isBusy ? 0 : this.#quietRests + 1;
    if (!isBusy) {
      this.#wal.trim();
    }
    if (this.#quietRests === maxQuietRests || this.#options.deps.space.isLow) {
      this.#stopRecycling();
      this.#plannedAt = -1;
    }
    if (this.#plannedAt !== this.#nextBatch && this.#failure === null) {
      this.#plannedAt = isBusy ? -1 : this.#nextBatch;
      this.#freeSegments(isBusy ? this.#segments.slice(0, -1) : this.#segments);
    }
    this.#batchesSinceRest = 0;
    this.#syncWatermark();
  }

  /** Resolves when all changes are durable or the journal has failed. */
  async close(): Promise<void> {
    await Promise.resolve();
    while (this.#failure === null && !this.#isAllDurable) {
      this.#delay.isDue = this.#touched.length > 0;
      this.flush();
      this.#step();
      await this.#wal.idle();
    }
    this.#stopRecycling();
    await this.#watermark.synced();
    this.#syncWatermark();
    await this.#watermark.synced();
    this.#watermark.close();
    for (const number of this.#segments) {
      this.#options.deps.files.close(this.#pathOf(number));
    }
  }

  /** Without this, an idle group would keep the segment of its last entry and all later ones. */
  #freeSegments(candidates: readonly number[]): void {
    const segmentBytes = this.#segmentBytes;
    const current = this.#lastSegment;
    const sizes = candidates.map((number) => {
      const file = this.#files.get(number);
      // A quiet journal, or one that is low on space, also frees what it has not overwritten yet.
      const bytes =
        this.#quietRests < maxQuietRests && !this.#options.deps.space.isLow
          ? file?.end
          : file?.allocatedEnd;
      return { number, bytes: bytes ?? (number === current ? this.#recoveredEnd : segmentBytes) };
    });
    const groups = [...this.#groups.values()].filter(({ member }) => member !== noMember);
    const last = lastSegmentToFree(sizes, groups, Math.min(minFreedBytes, segmentBytes));
    if (last === 0) {
      return;
    }
    const { value } = this.#watermark;
    this.#isEnded ||= last === current;
    value.rewriteBelow = Math.max(value.rewriteBelow, last + 1);
    if (this.#isAllDurable) {
      // No batch may follow, and everything that the groups have compacted is durable.
      this.#drop();
      this.#durable.firstSegment = this.#firstSegment;
      this.#recordDurable();
    }
  }

  #watermarkAfter({
    watermark,
    groups,
    hasLost,
    hasPlaintext,
    hasRecycled,
  }: FoundJournal): Watermark {
    let termCeiling = watermark?.termCeiling ?? 0;
    const headroom = watermark === null && hasLost ? maxLostTerms : termHeadroom;
    for (const { last } of groups.values()) {
      const term = last?.state.term ?? 0;
      termCeiling =
        watermark === null || term > termCeiling
          ? Math.max(termCeiling, term + headroom)
          : termCeiling;
    }
    // The entries of a removed group may contain erased messages, and the previous run may have
    // ended before it rewrote them.
    const hasRemoved = [...groups.values()].some(({ last }) => last?.member === noMember);
    const mustRewrite = hasLost || hasPlaintext || hasRemoved || hasRecycled;
    return {
      owner: this.owner,
      salt: this.#salt,
      // After a loss this is above the last batch that is stored, until the next one is written.
      batch: this.#nextBatch - 1,
      firstSegment: this.#firstSegment,
      lastSegment: this.#lastSegment,
      reservedBytes: 0,
      rewriteBelow: mustRewrite ? this.#nextSegment : (watermark?.rewriteBelow ?? 0),
      termCeiling: Math.max(termCeiling, headroom),
      mayLackGroups: hasLost || watermark?.mayLackGroups === true,
      isReceivingSnapshot: watermark?.isReceivingSnapshot === true,
    };
  }

  get #firstSegment(): number {
    return required(this.#segments[0], "the journal has no segment");
  }

  get #lastSegment(): number {
    return required(this.#segments.at(-1), "the journal has no segment");
  }

  /**
   * Runs a disk operation unless the journal has failed. Returns whether it succeeded. A bug fails
   * the journal like a disk error, after which the owner opens it again from its files (decision
   * 0045).
   */
  #attempt(operation: () => void): boolean {
    try {
      if (this.#failure === null) {
        operation();
      }
    } catch (error) {
      this.#fail(
        error instanceof ServerError
          ? error.message
          : `the journal was halted by an internal error: ${traceUnlessFatal(error)}`,
      );
    }
    return this.#failure === null;
  }

  #touch(group: JournalGroup, changes: Changes | null = null): number {
    this.#delay.add(changes);
    this.#groups.set(group.name, group);
    if (!group.isTouched) {
      group.isTouched = true;
      this.#touched.push(group);
    }
    this.#written++;
    return this.#written;
  }

  #pathOf(number: number): string {
    return `${this.#options.directory}/${segmentName(number)}`;
  }

  /**
   * Creates the first segment and syncs it before returning, because peers learn the owner ID next.
   * Throws DiskError.
   */
  #create(): void {
    const { deps, directory } = this.#options;
    deps.directories.settleNow(directory);
    const file = this.#beginSegment(0);
    file.open(deps).syncNow();
    deps.disk.syncDirectoryNow(directory);
    file.isListed = true;
  }

  /** Passes a batch to the writer. Throws DiskError. */
  #write(): void {
    const { deps } = this.#options;
    const segmentBytes = this.#segmentBytes;
    this.#hasRewrites = false;
    assert(this.#lastSegment < this.#nextSegment, "a new segment would replace an existing one");
    this.#raiseTermCeiling();
    const last = this.#files.get(this.#lastSegment);
    const isNew = last === undefined || this.#isEnded || last.end >= segmentBytes;
    const file = isNew ? this.#beginSegment(last?.end ?? this.#recoveredEnd) : last;
    const groups = this.#touched;
    const number = this.#nextBatch++;
    const progress = this.#progress();
    this.#inFlight.push(progress);
    if (entryBytesOf(groups) > segmentBytes * stepShare) {
      this.#steps = this.#writeInSteps(file, number, segmentBytes * stepShare);
      // The first step takes what it needs from the groups.
      this.#steps.next();
      deps.timers.endOfTurn(this.#step);
    } else {
      this.#wal.append(file, this.#writer.write(number, groups, this.#segmentSalt));
      this.#writer.trim(maxBusyBytes);
    }
    for (const group of groups) {
      group.encoded(file.generation);
    }
    clearList(groups);
    this.#delay.written();
    this.#batchesSinceRest++;
    if (isNew || this.#firstSegment < this.#watermark.value.rewriteBelow) {
      this.#drop();
      progress.firstSegment = this.#firstSegment;
    }
  }

  #progress(): Progress {
    return {
      ticket: this.#written,
      batch: this.#nextBatch - 1,
      firstSegment: this.#firstSegment,
      lastSegment: this.#lastSegment,
      reservedBytes: this.#reservedIn(this.#lastSegment),
    };
  }

  #beginSegment(previousEnd: number): WalFile {
    const number = this.#nextSegment++;
    const fields = { salt: this.#salt, number, previousEnd, owner: this.owner };
    const head = encodeSegmentHead(fields, this.#options.deps.checksum);
    const file = new WalFile(this.#pathOf(number), number, head, this.#spares.pop());
    this.#files.set(number, file);
    this.#segments.push(number);
    this.#segmentSalt = segmentSalt(this.#salt, number);
    this.#isEnded = false;
    return file;
  }

  /** A crash between two steps leaves a torn batch, like a power failure during one write. */
  *#writeInSteps(file: WalFile, number: number, stepBytes: number): Gradual<void> {
    const { deps, sealer } = this.#options;
    // The usual writer's buffer is valid only within a turn.
    const writer = new BatchWriter(deps.checksum, sealer);
    const slices = yield* writer.writeInSteps(number, this.#touched, this.#segmentSalt, stepBytes);
    for (const slice of slices) {
      yield;
      this.#wal.append(file, slice, slice === slices.at(-1));
    }
    this.#steps = null;
  }

  readonly #step = (): void => {
    this.#attempt(() => this.#steps?.next());
    if (this.#steps !== null) {
      this.#options.deps.timers.endOfTurn(this.#step);
    }
  };

  /** Throws DiskError. */
  #raiseTermCeiling(): void {
    let term = 0;
    for (const group of this.#touched) {
      term = Math.max(term, group.summary.state.term);
    }
    if (term > this.#watermark.value.termCeiling) {
      this.#watermark.value.termCeiling = term + termHeadroom;
      this.#watermark.writeAndSync();
    }
  }

  #reservedIn(segment: number): number {
    return this.#reserved.segment === segment ? this.#reserved.bytes : 0;
  }

  /**
   * Extends the segment well before the batches reach its recorded length, so that a shorter file
   * is always a truncated one.
   */
  #reserve(file: DiskFile, { generation: segment, allocatedEnd }: WalFile): void {
    // On a file system without sparse files, the extension takes space that no budget counts.
    this.#reserveBytes = this.#options.deps.space.isLow ? minReserveBytes : this.#reserveBytes;
    if (allocatedEnd + this.#reserveBytes / 4 <= this.#reservedIn(segment)) {
      return;
    }
    const segmentBytes = this.#segmentBytes;
    const length = Math.max(allocatedEnd + this.#reserveBytes, file.size());
    // A full disk may refuse, and still have room for batches.
    if (failureOf(() => file.truncate(length)) === null) {
      this.#reserved = { segment, bytes: length };
      // No batch is written while another waits for a sync, so this sync belongs to the newest one.
      required(this.#inFlight.at(-1), "a sync has no batch").reservedBytes = length;
      this.#reserveBytes = Math.min(
        2 * this.#reserveBytes,
        maxReserveBytes,
        Math.max(segmentBytes, minReserveBytes),
      );
    }
  }

  /** Retires the segments that no group needs once the batch just written is durable. */
  #drop(): void {
    assert(this.#touched.length === 0, "segments are retired because of unwritten changes");
    let oldest = this.#lastSegment;
    for (const group of this.#groups.values()) {
      oldest = group.member === noMember ? oldest : Math.min(oldest, group.neededFrom);
    }
    pushAll(
      this.#retired,
      this.#segments.filter((number) => number < oldest),
    );
    this.#segments = this.#segments.filter((number) => number >= oldest);
    if (this.#segments.length > maxSegments) {
      const { value } = this.#watermark;
      value.rewriteBelow = Math.max(value.rewriteBelow, oldest + 1);
    }
    for (const [name, { member, neededFrom }] of this.#groups) {
      if (member === noMember && neededFrom < oldest) {
        this.#groups.delete(name);
      }
    }
  }

  #onDurable(): void {
    const durable = required(this.#inFlight.shift(), "an unknown batch has become durable");
    const { ticket, batch } = durable;
    assert(batch === this.#durable.batch + 1, "batches have become durable out of order");
    this.#durable = durable;
    if (this.#recordDurable()) {
      assert(this.#watermark.value.batch === batch, "a batch is acknowledged before its watermark");
      this.#owner.onDurable(ticket);
    }
  }

  /**
   * Advances the watermark. This must precede any acknowledgement of the batch. Returns false if
   * the disk failed.
   */
  #recordDurable(): boolean {
    this.#attempt(this.#advanceWatermark);
    if (this.#isSyncDue || this.#retired.length > 0) {
      this.#syncWatermark();
    }
    return this.#failure === null;
  }

  /** Throws DiskError. */
  #writeWatermark(): void {
    const { value } = this.#watermark;
    const { ticket, batch, firstSegment, lastSegment, reservedBytes } = this.#durable;
    this.#isSyncDue ||= value.lastSegment !== lastSegment || value.reservedBytes !== reservedBytes;
    value.lastSegment = lastSegment;
    value.reservedBytes = reservedBytes;
    value.batch = batch;
    value.firstSegment = firstSegment;
    value.mayLackGroups &&= ticket < this.#confirmedAt;
    this.#watermark.write();
  }

  #syncWatermark(): void {
    const { firstSegment } = this.#watermark.value;
    const onSynced = (failure: string | null): void => {
      if (failure === null) {
        this.#attempt(() => this.#deleteRetired(firstSegment));
        if (this.#isSyncDue) {
          this.#syncWatermark();
        }
      } else {
        this.#fail(failure);
      }
    };
    if (this.#watermark.needsSync) {
      this.#isSyncDue = false;
      this.#attempt(() => this.#watermark.sync(onSynced));
    }
  }

  #deleteRetired(below: number): void {
    const { deps } = this.#options;
    const segmentBytes = this.#segmentBytes;
    assert(below <= this.#firstSegment, "a segment in use would be deleted");
    assert(
      below <= this.#durable.firstSegment,
      "a segment would be deleted before the batch that supersedes it is durable",
    );
    for (const number of this.#retired.filter((one) => one < below)) {
      assert(!this.#isNeeded(number), "a segment that a group needs would be deleted");
      const file = this.#files.get(number);
      this.#files.delete(number);
      const isWanted =
        number >= this.#recycleFrom &&
        this.#spares.length < maxSpares &&
        this.#quietRests < maxQuietRests;
      this.#cleanUp(() => {
        if (file && isWanted && deps.space.roomBytes >= maxSpares * segmentBytes) {
          this.#spares.push(file.retire(deps));
        } else {
          deps.files.remove(this.#pathOf(number));
        }
      });
    }
    this.#retired = this.#retired.filter((number) => number >= below);
  }

  #isNeeded(segment: number): boolean {
    return this.#groups
      .values()
      .some(
        ({ member, position: { oldestSegment } }) =>
          member !== noMember && oldestSegment > 0 && oldestSegment <= segment,
      );
  }

  /** Deletes the spares, and keeps the existing segments from becoming spares. */
  #stopRecycling(): void {
    this.#recycleFrom = this.#nextSegment;
    for (const { path } of this.#spares.splice(0)) {
      this.#cleanUp(() => this.#options.deps.files.remove(path));
    }
  }

  /** If the removal fails, the next start tries again. */
  #cleanUp(remove: () => void): void {
    const failure = failureOf(remove);
    if (failure !== null) {
      this.#options.deps.log.warn(`Replication: ${failure.message}`);
    }
  }

  #fail(reason: string): void {
    if (this.#failure === null) {
      this.#failure = reason;
      this.#steps = null;
      this.#wal.fail(reason);
      this.#owner.onFailed(reason);
    }
  }
}

interface SegmentSize {
  readonly number: number;
  readonly bytes: number;
}

interface GroupNeed {
  /** The oldest segment that the group needs. */
  readonly neededFrom: number;
  readonly rewriteBytes: number;
}

/**
 * Returns the number of the newest segment that is worth freeing together with all older ones, by
 * rewriting the logs of the groups that still need them. Returns 0 if there is none. `segments` are
 * in ascending order.
 */
function lastSegmentToFree(
  segments: readonly SegmentSize[],
  groups: Iterable<GroupNeed>,
  minBytes: number,
): number {
  const costs = new Map<number, number>();
  for (const { neededFrom, rewriteBytes } of groups) {
    costs.set(neededFrom, (costs.get(neededFrom) ?? 0) + rewriteBytes);
  }
  let last = 0;
  let freed = 0;
  let cost = 0;
  for (const { number, bytes } of segments) {
    freed += bytes;
    cost += costs.get(number) ?? 0;
    if (freed >= minBytes && freed >= cost * minGain) {
      // Later segments must pay for their own rewrites.
      last = number;
      freed = 0;
      cost = 0;
    }
  }
  return last;
}
