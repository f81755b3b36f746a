// Stores the Raft logs of all groups of a server in one journal, so that a turn costs one write and one sync however many groups
// changed. A batch is written only after the previous one is durable, so only the last batch can be torn.

import { assert, required } from "../../base/assert.ts";
import type { Gradual } from "../../base/gradual.ts";
import { newToken } from "../../base/ids.ts";
import { traceUnlessFatal } from "../../base/input-guard.ts";
import { clearList, lengthOfAll, pushAll } from "../../base/lists.ts";
import { failureOf, ServerError } from "../../base/server-error.ts";
import type { RaftLog } from "../../raft/log.ts";
import type { Changes, SavedMember } from "../../raft/member-store.ts";
import { type MemberId, noMember } from "../../raft/members.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import { LogSync } from "../../storage/log/log-sync.ts";
import { newSalt } from "../../storage/log/record-checksum.ts";
import { WriteAhead } from "../../storage/log/write-ahead.ts";
import { BatchWriter, entryBytesOf } from "./batch-layout.ts";
import { JournalGroup } from "./journal-group.ts";
import { type FoundJournal, recoverJournal } from "./journal-recovery.ts";
import { encodeSegmentHead, segmentHeadBytes, segmentName } from "./journal-segment.ts";
import { type Watermark, WatermarkFile, watermarkPath } from "./watermark.ts";

/** A new segment is started when the current one reaches this size. */
const maxSegmentBytes = 16 * 1024 * 1024;
/** One turn encodes or writes at most this share of a segment. A larger batch takes several turns. */
const stepShare = 1 / 4;
/** Beyond this many segments, the live entries of the oldest are rewritten so that it can be deleted. */
const maxSegments = 8;
/** Fewer bytes of obsolete entries than this are not worth a rewrite or a new segment. */
const minFreedBytes = 2 * 1024 * 1024;
/** Limits the batch buffer that is kept until the next `rest`. Faulting in new pages costs more than copying data into them. */
const maxBusyBytes = 16 * 1024 * 1024;
/** A rewrite must free at least this many times the bytes that it writes. */
const minGain = 4;
/** With this many batches between two calls of `rest`, the last segment is still filling, and ending it early would only cause rewrites. A follower outside the quorum writes few batches. */
const minBusyBatches = 5;
const ownerLength = 12;
/** The last segment is extended sparsely by this much beyond its content. The amount doubles with each extension. */
const minReserveBytes = 32 * 1024;
const maxReserveBytes = 8 * 1024 * 1024;
/** How far the term ceiling is raised above the highest term, so that few elections have to wait for its sync. */
const termHeadroom = 64;
/** Without a watermark, lost batches are assumed to have held fewer elections than this. */
const maxLostTerms = 1024;
const noGroups: readonly string[] = [];

export interface JournalOptions {
  readonly deps: LogDeps;
  readonly directory: string;
  /** Encrypts log entries. Group names and membership summaries stay in plaintext. */
  readonly sealer: Sealer | null;
  /** Overrides the segment size, so that tests reach rollovers and large batches with little data. */
  readonly segmentBytes?: number;
}

export interface JournalOwner {
  /** Reports that all changes up to `ticket` are durable. Later changes wait for the owner's next call of `flush`. */
  onDurable(ticket: number): void;
  /** Reports that no further change will become durable. Called at most once. */
  onFailed(reason: string): void;
}

export interface FoundGroup {
  readonly member: MemberId;
  readonly saved: SavedMember;
}

export class Journal {
  /** The server's peer ID. It changes if the journal is lost. */
  readonly owner: string;
  readonly found: Map<string, FoundGroup> = new Map();
  readonly #options: JournalOptions;
  readonly #owner: JournalOwner;
  readonly #sync: LogSync;
  readonly #writer: BatchWriter;
  readonly #watermark: WatermarkFile;
  #ahead: WriteAhead = WriteAhead.withLargeSteps();
  readonly #groups: Map<string, JournalGroup> = new Map();
  readonly #touched: JournalGroup[] = [];
  /** In ascending order, and never empty after the constructor. All are above those in `#retired` and below `#nextSegment`. */
  #segments: number[];
  /** The sizes of the segments that this process has ended. */
  readonly #endedBytes: Map<number, number> = new Map();
  #nextSegment: number;
  /** True if the next batch must start a new segment. */
  #isEnded: boolean;
  readonly #salt: bigint;
  /** The offset in the last segment at which the next batch is appended, unless `#isEnded`. */
  #end: number;
  /** The path of the last segment, which every batch needs. */
  #lastPath: string | null = null;
  /** The length to which this process extended the last segment. The length found at startup may not be durable. */
  #reservedBytes = 0;
  #reserveBytes = minReserveBytes;
  #nextBatch: number;
  /** The tickets of the last change that was accepted, written to the file, and synced: #durable <= #flushed <= #written. */
  #written = 0;
  #flushed = 0;
  #durable = 0;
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
    this.#writer = new BatchWriter(
      deps.checksum,
      sealer,
      deps.cache.buffers.scratch,
      deps.copyBytes,
    );
    const recovered = recoverJournal(deps, directory, sealer);
    this.#segments = [...recovered.segments];
    this.#end = recovered.end;
    this.#nextSegment = recovered.nextSegment;
    this.#nextBatch = Math.max(1, recovered.nextBatch);
    this.owner = recovered.identity?.owner ?? newToken(deps.random, ownerLength);
    this.#salt = recovered.identity?.salt ?? newSalt(deps.random);
    this.#isEnded = !recovered.isAppendable;
    if (this.#segments.length === 0) {
      this.#create();
    }
    const watermark = this.#watermarkAfter(recovered);
    this.#isEnded ||= watermark.rewriteBelow >= this.#nextSegment;
    this.#watermark = new WatermarkFile(deps, watermarkPath(directory), watermark);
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
    this.#sync = new LogSync(deps, directory, {
      onSynced: (ticket) => this.#onSynced(ticket),
      onFailed: (reason) => this.#fail(reason),
    });
  }

  get failure(): string | null {
    return this.#failure;
  }

  /** True while a batch is being written or synced. New changes are written after that. */
  get isWriting(): boolean {
    return this.#sync.isRunning || this.#steps !== null;
  }

  /** True if changes wait for `flush`, or logs for `complete`. */
  get hasWork(): boolean {
    return this.#touched.length > 0 || this.stragglers().length > 0;
  }

  /** True if batches were lost, so that a group missing from `found` may nevertheless have voted here. */
  get mayLackGroups(): boolean {
    return this.#watermark.value.mayLackGroups && this.#confirmedAt === Number.POSITIVE_INFINITY;
  }

  /** Declares that every group assigned to this server has been found or begun again. */
  confirmGroups(): void {
    this.#confirmedAt = this.#written;
    if (!this.isWriting && this.#touched.length === 0) {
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
  markTruncated(name: string, { log }: SavedMember): SavedMember {
    const state = { term: this.termCeiling, vote: noMember, lostTerm: this.termCeiling };
    const { lastIndex, lastTerm } = log;
    this.change(name, { change: 0, state, writes: [], lastIndex, lastTerm });
    return { state, log };
  }

  /** Starts a new segment and deletes all existing ones, after their live entries have been rewritten. */
  rewrite(): void {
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
    return this.#touch(group);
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

  /** The groups that still need a segment which is due for deletion. The caller passes some or all of them to `complete`. */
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

  /** Writes the pending changes, unless the previous batch is still being synced. */
  flush(): void {
    if (!this.isWriting && this.#touched.length > 0) {
      this.#attempt(this.#writeBatch);
    }
  }

  /** Called about once a second. Releases the memory of large batches, frees old segments and syncs the watermark. */
  rest(): void {
    this.#writer.trim(0);
    if (this.#plannedAt !== this.#nextBatch && this.#failure === null) {
      const isBusy = this.#batchesSinceRest >= minBusyBatches;
      this.#plannedAt = isBusy ? -1 : this.#nextBatch;
      this.#freeSegments(isBusy ? this.#segments.slice(0, -1) : this.#segments);
    }
    this.#batchesSinceRest = 0;
    this.#syncWatermark();
  }

  /** Resolves when all changes are durable or the journal has failed. */
  async close(): Promise<void> {
    await Promise.resolve();
    while (this.#failure === null && (this.isWriting || this.#touched.length > 0)) {
      this.flush();
      this.#step();
      await this.#sync.ended();
    }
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
    const { segmentBytes = maxSegmentBytes } = this.#options;
    const current = this.#lastSegment;
    const sizes = candidates.map((number) => ({
      number,
      bytes: number === current ? this.#end : (this.#endedBytes.get(number) ?? segmentBytes),
    }));
    const groups = [...this.#groups.values()].filter(({ member }) => member !== noMember);
    const last = lastSegmentToFree(sizes, groups, Math.min(minFreedBytes, segmentBytes));
    if (last === 0) {
      return;
    }
    const { value } = this.#watermark;
    this.#isEnded ||= last === current;
    value.rewriteBelow = Math.max(value.rewriteBelow, last + 1);
    if (!this.isWriting && this.#touched.length === 0) {
      // No batch may follow, and everything that the groups have compacted is durable.
      this.#drop();
      this.#recordDurable();
    }
  }

  #watermarkAfter({ watermark, groups, hasLost, hasPlaintext }: FoundJournal): Watermark {
    let termCeiling = watermark?.termCeiling ?? 0;
    const headroom = watermark === null && hasLost ? maxLostTerms : termHeadroom;
    for (const { last } of groups.values()) {
      const term = last?.state.term ?? 0;
      termCeiling =
        watermark === null || term > termCeiling
          ? Math.max(termCeiling, term + headroom)
          : termCeiling;
    }
    // The entries of a removed group may hold erased messages, and the previous run may have ended before it rewrote them.
    const hasRemoved = [...groups.values()].some(({ last }) => last?.member === noMember);
    const mustRewrite = hasLost || hasPlaintext || hasRemoved;
    return {
      owner: this.owner,
      salt: this.#salt,
      // After a loss this is above the last batch that is stored, until the next one is written.
      batch: this.#nextBatch - 1,
      firstSegment: this.#firstSegment,
      lastSegment: this.#lastSegment,
      reservedBytes: this.#reservedBytes,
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
   * Runs a disk operation unless the journal has failed. Returns whether it succeeded. A bug fails the journal like a disk error, after
   * which the owner opens it again from its files (decision 0045).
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

  #touch(group: JournalGroup): number {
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

  #headOf(number: number): Uint8Array {
    const { checksum } = this.#options.deps;
    const previousEnd = this.#end;
    return encodeSegmentHead(
      { salt: this.#salt, number, previousEnd, owner: this.owner },
      checksum,
    );
  }

  /** Creates the first segment and syncs it before returning, because peers learn the owner ID next. Throws DiskError. */
  #create(): void {
    const { deps, directory } = this.#options;
    deps.directories.settleNow(directory);
    const number = this.#nextSegment;
    const head = this.#headOf(number);
    const file = deps.files.file(this.#pathOf(number), "create");
    file.write(head, 0, head.length, 0);
    file.syncNow();
    deps.disk.syncDirectoryNow(directory);
    this.#segments = [number];
    this.#nextSegment++;
    this.#isEnded = false;
    this.#end = head.length;
  }

  /** Writes a batch and starts its sync. Throws DiskError. */
  #write(): void {
    const { deps, segmentBytes = maxSegmentBytes } = this.#options;
    this.#hasRewrites = false;
    const isNew = this.#isEnded || this.#end >= segmentBytes;
    const number = isNew ? this.#nextSegment : this.#lastSegment;
    const head = isNew ? this.#headOf(number) : null;
    const start = head?.length ?? this.#end;
    assert(
      this.#durable === this.#flushed,
      "a batch is written before the previous one is durable",
    );
    assert(this.#lastSegment < this.#nextSegment, "a new segment would replace an existing one");
    assert(start >= segmentHeadBytes, "a batch would overwrite the segment's head");
    assert(
      isNew || this.#flushed === 0 || this.#sync.endsAt(number, start),
      "a batch does not follow the previous one",
    );
    const groups = this.#touched;
    this.#raiseTermCeiling();
    const path = (isNew ? null : this.#lastPath) ?? this.#pathOf(number);
    this.#lastPath = path;
    if (head !== null) {
      this.#beginSegment(path, head);
    }
    this.#flushed = this.#written;
    if (entryBytesOf(groups) > segmentBytes * stepShare) {
      this.#steps = this.#writeInSteps(path, segmentBytes * stepShare);
      // The first step takes what it needs from the groups.
      this.#steps.next();
      deps.timers.endOfTurn(this.#step);
    } else {
      const batch = this.#writer.write(this.#nextBatch, groups, start, this.#salt);
      this.#ahead.write(deps.files.file(path), batch, start, deps.clock.monotonicMillis());
      this.#end += lengthOfAll(batch);
      this.#writer.trim(maxBusyBytes);
    }
    for (const group of groups) {
      group.encoded(number);
    }
    clearList(groups);
    this.#nextBatch++;
    this.#batchesSinceRest++;
    if (isNew || this.#firstSegment < this.#watermark.value.rewriteBelow) {
      this.#drop();
    }
    if (this.#steps === null) {
      this.#startSync(path);
    }
  }

  /** Throws DiskError. */
  #beginSegment(path: string, head: Uint8Array): void {
    this.#ahead = WriteAhead.withLargeSteps();
    this.#reservedBytes = 0;
    this.#sync.makeDirectory();
    this.#options.deps.files.file(path, "create").write(head, 0, head.length, 0);
    this.#sync.madeFile();
    this.#endedBytes.set(this.#lastSegment, this.#end);
    this.#segments.push(this.#nextSegment++);
    this.#isEnded = false;
    this.#end = head.length;
  }

  /** A crash between two steps leaves a torn batch, like a power failure during one write. Throws DiskError. */
  *#writeInSteps(path: string, stepBytes: number): Gradual<void> {
    const { deps, sealer } = this.#options;
    // The usual writer's buffer is valid only within a turn.
    const writer = new BatchWriter(deps.checksum, sealer);
    const steps = writer.writeInSteps(
      this.#nextBatch,
      this.#touched,
      this.#end,
      this.#salt,
      stepBytes,
    );
    for (const slice of yield* steps) {
      yield;
      deps.files.file(path).writeAll(slice, this.#end);
      this.#end += lengthOfAll(slice);
    }
    this.#steps = null;
    this.#startSync(path);
  }

  readonly #step = (): void => {
    this.#attempt(() => this.#steps?.next());
    if (this.#steps !== null) {
      this.#options.deps.timers.endOfTurn(this.#step);
    }
  };

  /** Throws DiskError. */
  #startSync(path: string): void {
    this.#sync.wrote(path, this.#lastSegment, this.#end, false);
    if (this.#end + this.#reserveBytes / 4 > this.#reservedBytes) {
      this.#reserve(path, this.#options.segmentBytes ?? maxSegmentBytes);
    }
    this.#sync.start(this.#flushed);
  }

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

  /** Extends the segment well before the batches reach its recorded length, so that a shorter file is always a truncated one. */
  #reserve(path: string, segmentBytes: number): void {
    const file = this.#options.deps.files.file(path);
    const length = Math.max(this.#end + this.#reserveBytes, file.size());
    // A full disk may refuse, and still have room for batches.
    if (failureOf(() => file.truncate(length)) === null) {
      this.#reservedBytes = length;
      this.#reserveBytes = Math.min(
        2 * this.#reserveBytes,
        maxReserveBytes,
        Math.max(segmentBytes, minReserveBytes),
      );
    }
  }

  /** Retires the segments that no group needs once the batch just written is durable. */
  #drop(): void {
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

  #onSynced(ticket: number): void {
    this.#durable = ticket;
    if (this.#recordDurable()) {
      this.#owner.onDurable(ticket);
    }
  }

  /** Advances the watermark. This must precede any acknowledgement of the batch. Returns false if the disk failed. */
  #recordDurable(): boolean {
    this.#attempt(this.#advanceWatermark);
    if (this.#isSyncDue || this.#retired.length > 0) {
      this.#syncWatermark();
    }
    return this.#failure === null;
  }

  /** Throws DiskError. */
  #writeWatermark(): void {
    assert(
      this.#durable === this.#flushed,
      "the watermark would cover a batch that is not durable",
    );
    const { value } = this.#watermark;
    const lastSegment = this.#lastSegment;
    this.#isSyncDue ||=
      value.lastSegment !== lastSegment || value.reservedBytes !== this.#reservedBytes;
    value.lastSegment = lastSegment;
    value.reservedBytes = this.#reservedBytes;
    value.batch = this.#nextBatch - 1;
    value.firstSegment = this.#firstSegment;
    value.mayLackGroups &&= this.#durable < this.#confirmedAt;
    this.#watermark.write();
  }

  #syncWatermark(): void {
    const { firstSegment } = this.#watermark.value;
    const onSynced = (failure: string | null): void => {
      if (failure === null) {
        this.#attempt(() => this.#deleteRetired(firstSegment));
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
    const { files, log } = this.#options.deps;
    assert(below <= this.#firstSegment, "a segment in use would be deleted");
    for (const number of this.#retired.filter((one) => one < below)) {
      this.#endedBytes.delete(number);
      const failure = failureOf(() => files.remove(this.#pathOf(number)));
      if (failure !== null) {
        // The next start tries again.
        log.warn(`Replication: ${failure.message}`);
      }
    }
    this.#retired = this.#retired.filter((number) => number >= below);
  }

  #fail(reason: string): void {
    if (this.#failure === null) {
      this.#failure = reason;
      this.#steps = null;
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
 * Returns the number of the newest segment that is worth freeing together with all older ones, by rewriting the logs of the groups
 * that still need them. Returns 0 if there is none. `segments` are in ascending order.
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
