// Stores a stream's messages in files, as an in-memory index over a segmented log. The store
// decides which messages are live, and the log handles the disk layout. Messages are read through a
// bounded cache; the store itself keeps none.

import type { RecordRange } from "../../../base/delivery-batch.ts";
import { atOnce } from "../../../base/gradual.ts";
import type { TextBytes } from "../../../base/text-bytes.ts";
import { Timer } from "../../../base/timer.ts";
import type { LogDeps } from "../../../storage/log/log-deps.ts";
import type { LogOwner } from "../../../storage/log/log-owner.ts";
import { SegmentedLog } from "../../../storage/log/segmented-log.ts";
import { copiedBytesOf } from "../../../storage/segment/segment-size.ts";
import type { DiskBudget } from "../../../storage/space/disk-budget.ts";
import type { WalkPosition } from "../../../subjects/subject-walk.ts";
import type { FileTier } from "../../tier/local/file-tier.ts";
import { LazyTier } from "../../tier/local/lazy-tier.ts";
import type { RemoteMessages } from "../../tier/local/remote-messages.ts";
import type { OpenedTier } from "../../tier/local/tier-recovery.ts";
import type { MessageIndex } from "../index/message-index.ts";
import { MessageSearch } from "../index/message-search.ts";
import type { RecordPass } from "../index/record-pass.ts";
import { sequenceAtTime } from "../index/time-search.ts";
import { type CostKind, runCost } from "../message-cost.ts";
import type {
  LostMessages,
  MessageRun,
  MessageStore,
  NewMessage,
  StoreState,
  SubjectTotals,
} from "../message-store.ts";
import { MessageView } from "../message-view.ts";
import { PinnedMessages } from "../pinned-messages.ts";
import type { SubjectFilter } from "../subject-filter.ts";
import { attemptRead, ReadErrorLog, UnreadableError, unavailableOrRethrow } from "../unreadable.ts";
import { FileCheckpoints } from "./file-checkpoints.ts";
import { FileIntegrity } from "./file-integrity.ts";
import { FileRemovalLoads } from "./file-removal-loads.ts";
import type {
  FileStoreContext,
  RecoveredFileStore,
  RecoveryResult,
} from "./file-store-recovery.ts";
import { LocalRemoval } from "./local-removal.ts";
import type { LostList } from "./lost-list.ts";
import { RecordReader } from "./record-reader.ts";
import { WaitingSyncs } from "./waiting-syncs.ts";

export class FileStore implements MessageStore {
  onWriting: () => void = () => {};
  onDurable: () => void = () => {};
  onFailed: (reason: string) => void = () => {};
  readonly integrity: FileIntegrity;
  readonly tier: LazyTier;
  wasPurged: boolean;
  /** True if the first message's timestamp could not be read and must be retried. */
  #owesFirstTime = false;
  readonly #firstTimeRetry = new Timer();
  readonly index: MessageIndex;
  readonly search: MessageSearch = new MessageSearch(this);
  readonly space: DiskBudget;
  readonly #log: SegmentedLog;
  readonly #deps: LogDeps;
  readonly #cost: CostKind;
  readonly firstRemovedAfterCrash: number;
  readonly #readErrors: ReadErrorLog;
  readonly #lost: LostList;
  readonly checkpoints: FileCheckpoints;
  readonly #removal: LocalRemoval;
  readonly #syncs: WaitingSyncs;
  /** A scratch view for internal reads. */
  readonly #own: MessageView = new MessageView();
  readonly #records: RecordReader;
  #pins: PinnedMessages | null = null;
  #removalLoads: FileRemovalLoads | null = null;
  /** The first sequence at `beginRemovals`, or 0 after `endRemovals`. */
  #firstBeforeRemovals = 0;
  #isClosed = false;

  /** A failed recovery leaves the store in the failed state. */
  constructor(context: FileStoreContext, { recovered, tier, failure }: RecoveryResult) {
    const { index, lost, list, nextSequence, tail } = recovered;
    this.index = index;
    index.attach(this.search);
    this.wasPurged = recovered.wasPurged;
    this.#lost = lost;
    const { deps, directory, sealer, isRelaxed } = context;
    this.#deps = deps;
    this.#cost = context.cost;
    const isAfterCrash = deps.assets.mayBeUnsynced && !context.isReplayable;
    const oldest = isAfterCrash ? list.segments[0] : undefined;
    this.firstRemovedAfterCrash = oldest?.firstSequence ?? Number.POSITIVE_INFINITY;
    this.#readErrors = new ReadErrorLog(deps, context.name);
    const { firstSequence, lastTimeMicros, lastRestNanos } = index.state;
    this.space = context.deps.space;
    this.#log = new SegmentedLog(
      {
        deps,
        directory,
        sealer,
        isRelaxed,
        isReplayable: context.isReplayable,
        list,
        firstSequence,
        firstSegment: tier?.saved?.firstSegment ?? 0,
        nextSequence,
        lastTimeMicros,
        lastRestNanos,
        tail,
      },
      this.#logOwner(),
    );
    this.#records = new RecordReader({
      deps,
      log: this.#log,
      readErrors: this.#readErrors,
      scratch: this.#own,
      store: this,
    });
    this.#removal = new LocalRemoval({
      log: this.#log,
      index,
      lost,
      cost: context.cost,
      readErrors: this.#readErrors,
    });
    this.#syncs = new WaitingSyncs(this.#log, deps.timers);
    this.checkpoints = new FileCheckpoints(context, this.#log, recovered);
    this.integrity = new FileIntegrity({
      context,
      recovered,
      log: this.#log,
      checkpoints: this.checkpoints,
      readErrors: this.#readErrors,
      store: this,
      tier: () => this.tier.active,
      search: this.search,
      onFirstMoved: () => this.#readFirstTime(),
    });
    this.tier = this.#openTier(context, tier);
    if (failure === null) {
      this.#start(recovered);
    } else {
      this.#log.fail(failure);
    }
  }

  #logOwner(): LogOwner {
    return {
      onWritten: () => {
        this.checkpoints.onWritten();
        this.tier.active?.retention.reviewSoon();
        this.#syncs.advance();
      },
      nextPresent: (from) => this.integrity.nextPresent(from),
      onMissing: (sequence) => this.#lose(sequence),
      onDropped: (segment) => this.checkpoints.onDropped(segment),
      onErasing: () => this.checkpoints.releaseFiles(),
      whenSynced: (onDone) => this.whenSynced(onDone),
      beforeWrite: () => {
        this.onWriting();
        this.integrity.beforeWrite();
      },
      onSynced: () => {
        this.checkpoints.onSynced();
        this.#syncs.advance();
      },
      onDurable: () => this.onDurable(),
      onFailed: (reason) => {
        this.tier.active?.saving.wake();
        this.onFailed(reason);
      },
    };
  }

  #openTier(context: FileStoreContext, opened: OpenedTier | null): LazyTier {
    const deps = {
      context,
      log: this.#log,
      index: this.index,
      lost: this.#lost,
      integrity: this.integrity,
      checkpoints: this.checkpoints,
      store: this,
      whenLogSynced: (onSynced: () => void): void => {
        this.integrity.save();
        this.#syncs.add(onSynced);
      },
    };
    return new LazyTier(deps, opened);
  }

  #start(recovered: RecoveredFileStore): void {
    const { directory } = this.#log;
    this.tier.active?.start(recovered.firstLocalSequence, recovered.hasReadIndexes);
    if (!recovered.isFirstTimeKnown) {
      this.#readFirstTime();
    }
    const replayed = attemptRead(() => {
      for (const sequence of recovered.reappeared) {
        this.remove(sequence, false);
      }
    });
    const isFirstLocal = this.state.firstSequence >= this.tier.firstLocalSequence;
    if (replayed === "unavailable" || (this.#owesFirstTime && isFirstLocal)) {
      this.#log.fail(`read ${directory}: some message removals could not be replayed`);
      return;
    }
    this.integrity.start();
  }

  get state(): StoreState {
    return this.index.state;
  }

  get lost(): LostMessages | null {
    const { all } = this.#lost;
    const unindexed = this.integrity.awaitsIndex
      ? all.countBetween(0, this.tier.uploadedSequence)
      : 0;
    return all.size === unindexed ? null : this.#lost;
  }

  get pins(): PinnedMessages {
    this.#pins ??= new PinnedMessages(
      (sequence, into) =>
        this.isPresent(sequence) &&
        this.#records.tierOf(sequence) === null &&
        this.#records.readLocal(sequence, into),
    );
    return this.#pins;
  }

  get removalLoads(): FileRemovalLoads {
    this.#removalLoads ??= new FileRemovalLoads(this.#deps, this.#log, this.index);
    return this.#removalLoads;
  }

  get written(): number {
    return this.#log.written;
  }

  get durable(): number {
    return this.#log.durable;
  }

  get failure(): string | null {
    return this.#log.failure;
  }

  fail(reason: string): void {
    this.#log.fail(reason);
  }

  get diskBytes(): number {
    return copiedBytesOf(this.#log.list.segments);
  }

  get memoryBytes(): number {
    return this.index.memoryBytes + this.#log.memoryBytes;
  }

  whenSynced(onDone: () => void): void {
    this.integrity.save();
    // A replica's log must keep an erasure until it is complete, so that it is repeated after a
    // crash.
    this.#whenTierSaved((isSaved) => {
      if (isSaved) {
        this.#log.whenErased(0, (result) => result === "interrupted" || this.#syncs.add(onDone));
      }
    });
  }

  whenErased(sequence: number, onDone: (isErased: boolean) => void): void {
    this.#log.whenErased(sequence, (result) =>
      this.#whenTierSaved((isSaved) => onDone(isSaved && result === "erased")),
    );
  }

  eraseRemoved(sequence: number): void {
    if (this.#log.failure === null && !this.index.isPresent(sequence)) {
      try {
        this.tier.active?.onErased(sequence);
        this.#log.eraseRemoved(sequence);
      } catch (failure) {
        throw this.#readErrors.report(failure);
      }
    }
  }

  erasePurged(below: number): void {
    if (this.#log.failure === null) {
      this.#log.erasePurged(below);
    }
  }

  /** Pauses all writes until `described` is called. */
  pauseWrites(): void {
    this.#log.isPaused = true;
  }

  /**
   * Reports the result of storing the stream's configuration. After a failure, the pending changes
   * are dropped without calling `onFailed`.
   */
  described(failure: string | null): void {
    this.#log.isPaused = false;
    if (failure === null) {
      this.#deps.group.mark(this.#log);
    } else {
      this.#log.failure = failure;
    }
    this.tier.active?.saving.wake();
  }

  suspendWrites(): void {
    this.#log.isSuspended = true;
  }

  closeBatch(): () => void {
    const ticket = this.#log.closeBatch();
    return () => {
      this.#log.writeClosed(ticket);
      this.#syncs.advance();
    };
  }

  resumeWrites(writesNow: boolean): void {
    this.#log.isSuspended = false;
    if (writesNow) {
      this.#log.flush();
    } else {
      this.#deps.group.markLater(this.#log);
    }
  }

  // --- writing

  append(run: MessageRun): void {
    if (this.#log.failure !== null) {
      return;
    }
    const { subject } = run;
    const first = run.select(0);
    const cost = runCost(this.#cost, first.headerLength > 0, run.count, run.contentBytes);
    let previous = this.index.added(first, subject, cost, run.count, run.taggedCount);
    for (let index = 0; index < run.count; index++) {
      const message = index === 0 ? first : run.select(index);
      this.#log.append(message, subject, previous, index > 0);
      previous = message.sequence;
    }
  }

  skipTo(next: number): void {
    if (this.#log.failure === null && next > this.index.state.lastSequence + 1) {
      this.index.skipTo(next);
      this.#log.skipTo(next);
      this.#log.firstSequence = this.index.state.firstSequence;
    }
  }

  restore(message: NewMessage): boolean {
    return this.integrity.restore(message);
  }

  remove(sequence: number, erases: boolean): boolean {
    if (this.#log.failure !== null || !this.index.isPresent(sequence)) {
      this.integrity.removeLost(sequence, sequence);
      if (erases) {
        // A crash can occur between removal and overwriting, and a replica then applies the erasure
        // again.
        this.eraseRemoved(sequence);
      }
      return false;
    }
    this.#pins?.beforeRemoval(sequence, sequence + 1);
    this.#removePresent(sequence, erases);
    return true;
  }

  prepareRemoval(below: number): void {
    this.#removal.prepare(below);
  }

  loadHeads(from: number, view: MessageView): number {
    return this.#records.loadHeads(from, view);
  }

  loadRecords(from: number, below: number, view: MessageView): number {
    return this.#records.loadRecords(from, below, view);
  }

  endOfBytes(maxBytes: number, below: number): number {
    const isLocal = this.#records.tierOf(this.state.firstSequence) === null;
    return isLocal ? this.#removal.endOfBytes(maxBytes, below) : this.state.firstSequence;
  }

  beginRemovals(): void {
    this.#firstBeforeRemovals = this.state.firstSequence;
  }

  endRemovals(): void {
    const isHeadMoved = this.state.firstSequence > this.#firstBeforeRemovals;
    this.#firstBeforeRemovals = 0;
    if (isHeadMoved && this.#log.failure === null) {
      this.#log.dropHead();
      this.#readFirstTime();
    }
  }

  removeBelow(first: number): number {
    const { state } = this.index;
    if (this.#log.failure !== null) {
      return 0;
    }
    const before = state.messages;
    this.#pins?.beforeRemoval(state.firstSequence, first);
    this.integrity.removeLost(0, first - 1);
    const tier = this.tier.active;
    if (first > state.lastSequence) {
      const { bytes } = state;
      this.index.clear(first);
      tier?.onHeadRemoved(0, bytes);
      this.wasPurged = true;
      this.#lost.releaseAll();
      this.#log.uncountAll();
      this.#log.removeBelow(first);
      this.#log.firstSequence = state.firstSequence;
      this.#log.dropHead();
      return before;
    }
    if (tier !== null) {
      this.#removeRemoteBelow(tier, first);
    }
    while (state.messages > 0 && state.firstSequence < first && this.#log.failure === null) {
      // The tier accounts for each uploaded message by itself.
      const isUploaded = state.firstSequence <= (tier?.remote.uploadedSequence ?? 0);
      this.#removePresent(state.firstSequence, false, isUploaded ? state.firstSequence + 1 : first);
    }
    // The removals may have found more damaged messages.
    this.integrity.removeLost(0, first - 1);
    this.#log.removeBelow(state.firstSequence);
    return before - state.messages;
  }

  removeMatching(
    filter: SubjectFilter,
    from: number,
    below: number,
    onRemoved: (sequence: number) => void,
  ): number {
    const { state } = this.index;
    const { firstSequence } = state;
    const start = this.index.nextPresent(from);
    if (this.#log.failure !== null || this.tier.active !== null || !this.#removal.takesBatches) {
      return from;
    }
    const beforeRemoval = (sequence: number): void => {
      this.#pins?.beforeRemoval(sequence, sequence + 1);
      onRemoved(sequence);
    };
    let next = start;
    for (let before = 0; next > before && next < below;) {
      before = next;
      next = this.#removal.removeMatching(filter, next, below, beforeRemoval);
    }
    if (state.firstSequence > firstSequence) {
      this.#log.removeBelow(state.firstSequence);
      this.#log.dropHead();
      this.#readFirstTime();
    }
    return next;
  }

  // --- reading

  nextPresent(from: number): number {
    return this.integrity.nextPresent(from);
  }

  read(sequence: number, into: MessageView): boolean {
    into.sequence = 0;
    return this.index.isPresent(sequence) && this.#readPresent(sequence, into);
  }

  next(filter: SubjectFilter, from: number, into: MessageView): boolean {
    let isFound = this.describeNext(filter, from, into);
    while (isFound && !this.#complete(into, filter)) {
      isFound = this.describeNext(filter, from, into);
    }
    return isFound;
  }

  describe(sequence: number, into: MessageView): boolean {
    into.sequence = 0;
    return this.index.isPresent(sequence) && this.describePresent(sequence, into);
  }

  describeNext(filter: SubjectFilter, from: number, into: MessageView, upTo?: number): boolean {
    if (this.#owesFirstTime) {
      this.#readFirstTime();
    }
    return this.search.next(filter, from, into, upTo);
  }

  describePrevious(filter: SubjectFilter, upTo: number, into: MessageView): boolean {
    return this.search.previous(filter, upTo, into);
  }

  whenReadable(onReadable: () => void): Disposable | null {
    const { awaited } = this.#records;
    if (awaited?.hasEnded === false) {
      return awaited.waiters.add(() => {
        if (!this.#isClosed) {
          onReadable();
        }
      });
    }
    return this.tier.active?.reader.whenReadable(onReadable) ?? null;
  }

  readRecords(first: MessageView, maxBytes: number, into: RecordRange): void {
    this.#records.readRecords(first, maxBytes, into);
  }

  lastAt(bytes: Uint8Array, start: number, length: number): number {
    return this.index.lastAt(bytes, start, length);
  }

  previous(filter: SubjectFilter, upTo: number, into: MessageView): boolean {
    let isFound = this.describePrevious(filter, upTo, into);
    while (isFound && !this.#complete(into)) {
      isFound = this.describePrevious(filter, upTo, into);
    }
    return isFound;
  }

  sequenceAt(timeMicros: number, from = 0, view?: MessageView, limit?: number): number {
    return sequenceAtTime(this, timeMicros, from, view, limit);
  }

  saveShifts(): void {
    if (this.#log.failure === null) {
      this.checkpoints.request();
    }
  }

  subjectTotals(subject: string): SubjectTotals | null {
    return this.index.totals(subject);
  }

  nextOf(subject: TextBytes, from: number): number {
    return this.search.nextOf(subject, from);
  }

  firstAbove(subject: TextBytes, max: number): number {
    return this.index.firstAbove(subject, max);
  }

  eachSubject(
    filter: SubjectFilter,
    visit: (subject: string, totals: SubjectTotals) => boolean | undefined,
    position?: WalkPosition,
  ): void {
    this.index.eachSubject(filter, visit, position);
  }

  count(filter: SubjectFilter, from: number): number {
    return this.index.countAtOnce(filter, from) ?? atOnce(this.search.count(filter, from));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.removalLoads.close();
    if (this.#log.isPaused) {
      // Otherwise a message could be acknowledged for a stream that does not exist on disk.
      this.described("closed before the stream's configuration was stored");
    }
    if (this.#log.isSuspended) {
      this.onFailed = (): void => {};
      this.#log.fail("closed before the Raft log was synced");
    }
    this.#firstTimeRetry.stop();
    this.integrity.close();
    if (this.tier.active !== null) {
      await this.tier.active.close();
    }
    this.checkpoints.stop();
    await this.#log.settle();
    await this.checkpoints.close();
    this.#log.release();
  }

  readRemoved(sequence: number, into: MessageView): boolean {
    return !this.index.isPresent(sequence) && this.#records.readLocal(sequence, into);
  }

  // --- used by the search. These methods throw UnreadableError if a read fails.

  get remote(): RemoteMessages | null {
    return this.tier.active?.remote ?? null;
  }

  describePresent(sequence: number, into: MessageView): boolean {
    if (this.#records.describe(sequence, into)) {
      return true;
    }
    return this.#isTakenOver(sequence) && this.#records.describe(sequence, into);
  }

  beginPass(from: number, view: MessageView): RecordPass | null {
    return this.#records.beginPass(from, view);
  }

  backLink(subject: TextBytes, sequence: number): number {
    return this.#records.backLink(subject, sequence);
  }

  isPresent(sequence: number): boolean {
    return this.index.isPresent(sequence);
  }

  // --- internals

  /** Reads a message that is in the index. Returns false if it is damaged, and marks it as lost. */
  #readPresent(sequence: number, into: MessageView, filter?: SubjectFilter): boolean {
    if (this.#records.read(sequence, into, filter)) {
      return true;
    }
    return this.#isTakenOver(sequence) && this.#records.read(sequence, into, filter);
  }

  #whenTierSaved(onDone: (isSaved: boolean) => void): void {
    if (this.tier.active === null) {
      onDone(true);
    } else {
      this.tier.active.saving.whenSaved(onDone);
    }
  }

  /**
   * Handles a present message whose record is missing. Returns true if the tier has it; otherwise
   * it is lost.
   */
  #isTakenOver(sequence: number): boolean {
    if (this.#log.failure !== null) {
      return false;
    }
    this.#lose(sequence);
    return this.index.isPresent(sequence);
  }

  /**
   * Adds the headers and the body to a view that has only a head. Returns false if the message is
   * lost, and so has left the index.
   */
  #complete(view: MessageView, filter?: SubjectFilter): boolean {
    const { sequence } = view;
    if (view.recordsEnd > 0 || this.#readPresent(sequence, view, filter)) {
      return true;
    }
    if (this.#log.failure !== null) {
      throw new UnreadableError(this.#log.failure);
    }
    return false;
  }

  /** Removes the remote messages below `first`, most of them an object at a time. */
  #removeRemoteBelow(tier: FileTier, first: number): void {
    const { state } = this.index;
    const { remote } = tier;
    const { messages } = state;
    try {
      while (state.firstSequence < Math.min(first, remote.firstLocalSequence)) {
        const { firstSequence, bytes } = state;
        const end = Math.min(first, (remote.objectFrom(firstSequence)?.lastSequence ?? first) + 1);
        if (
          this.#lost.kept.countBetween(0, end) === 0 &&
          remote.removeHeadFrom(this.index, first)
        ) {
          this.#log.removeBelow(state.firstSequence);
          tier.onHeadRemoved(firstSequence, bytes - state.bytes);
        }
        while (state.firstSequence < Math.min(end, remote.firstLocalSequence)) {
          this.#removePresent(state.firstSequence, false);
        }
      }
    } finally {
      if (state.messages < messages) {
        this.#readFirstTime();
      }
    }
  }

  /** If the message is the first one, others below `below` may be removed with it. */
  #removePresent(sequence: number, erases: boolean, below: number = sequence + 1): void {
    const { state } = this.index;
    const { bytes } = state;
    const isFirst = sequence === state.firstSequence;
    const tier = this.#records.tierOf(sequence);
    if (
      tier === null
        ? !this.#removal.remove(sequence, erases, below)
        : !this.#removeRemote(tier, sequence)
    ) {
      this.#lose(sequence);
      if (this.index.isPresent(sequence)) {
        this.#removePresent(sequence, erases);
      } else {
        this.integrity.removeLost(sequence, sequence);
      }
      return;
    }
    this.#lost.release(sequence);
    if (isFirst) {
      this.#log.removeBelow(state.firstSequence);
    }
    const isSingle = this.#firstBeforeRemovals === 0;
    if (isFirst && isSingle) {
      this.#log.dropHead();
    }
    const isHeadMoved = isFirst && state.messages > 0;
    this.#owesFirstTime ||= isHeadMoved;
    this.tier.active?.onRemoved(sequence, bytes - state.bytes);
    if (erases) {
      this.tier.active?.onErased(sequence);
      this.#log.erase(sequence);
    }
    if (isHeadMoved && isSingle) {
      this.#readFirstTime();
    }
  }

  #removeRemote({ remote }: FileTier, sequence: number): boolean {
    const isFirst = sequence === this.index.state.firstSequence;
    const isRemoved = remote.removeFrom(this.index, sequence);
    if (isRemoved && !isFirst) {
      this.#log.removeUncounted(sequence, sequence);
    }
    return isRemoved;
  }

  /**
   * Never throws: after a disk error the timestamp stays outdated until a retry or `next` reads it.
   */
  #readFirstTime(): void {
    const { state } = this.index;
    const view = this.#own;
    this.#owesFirstTime = true;
    try {
      // A damaged first message is lost, and the next one becomes the first.
      while (state.messages > 0 && !this.#records.describe(state.firstSequence, view)) {
        this.integrity.noteLost(state.firstSequence);
      }
    } catch (failure) {
      unavailableOrRethrow(failure);
      this.#firstTimeRetry.retry(this.#deps.timers, this.#retryFirstTime.bind(this));
      return;
    }
    this.#owesFirstTime = false;
    if (state.messages > 0) {
      this.index.setFirstTime(view.timeMicros, view.restNanos);
    }
  }

  #retryFirstTime(): void {
    if (this.#log.failure === null) {
      this.#readFirstTime();
    }
    if (!this.#owesFirstTime) {
      this.#firstTimeRetry.succeeded();
    }
  }

  /** Marks a stored message as lost. It is reported and not served. */
  #lose(sequence: number): void {
    if (this.integrity.noteLost(sequence)) {
      this.#readFirstTime();
    }
  }
}
