// Tracks the lost messages of a file store, restores them from another replica or from the cache,
// and schedules rewrites of damaged segments. A restored message is readable immediately; if the
// server stops before the rewrite, it is lost and fetched again.

import { assert } from "../../../base/assert.ts";
import { SequenceSet } from "../../../base/sequence-set.ts";
import { failureOf } from "../../../base/server-error.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import { Timer } from "../../../base/timer.ts";
import type { Block } from "../../../storage/block/block.ts";
import { backUnknown, messageLength, writeMessage } from "../../../storage/log/record.ts";
import type { SegmentedLog } from "../../../storage/log/segmented-log.ts";
import type { Segment } from "../../../storage/segment/segment.ts";
import type { FileTier, TierIntegrity } from "../../tier/local/file-tier.ts";
import { type IndexedStore, MessageIndex } from "../index/message-index.ts";
import { RecordPass } from "../index/record-pass.ts";
import { fillView, messageAt } from "../index/record-view.ts";
import { type CostKind, messageCost } from "../message-cost.ts";
import { emptyMessage, type MessageStore, type NewMessage } from "../message-store.ts";
import { MessageView } from "../message-view.ts";
import type { ScrubTarget } from "../scrubber.ts";
import type { IntegrityCounts, SequenceView, StoreIntegrity } from "../store-integrity.ts";
import { attemptRead, type ReadErrorLog } from "../unreadable.ts";
import type { FileCheckpoints } from "./file-checkpoints.ts";
import type { FileStoreContext, RecoveredFileStore } from "./file-store-recovery.ts";
import type { LostList } from "./lost-list.ts";

/** Readers wait this long for an awaited message, unless `keepWaiting` is called. */
const awaitedMillis = 30_000;
/**
 * The delay during which changes accumulate before the list of lost messages is saved and segments
 * are rewritten.
 */
const reviewMillis = 100;
const retryMillis = 1000;
/**
 * Restored records kept in memory. At this limit their segments are rewritten before more are
 * accepted.
 */
const maxRestoredBytes = 64 * 1024 * 1024;
/** Limits on one step of a recount. */
const maxStepMessages = 2000;
const maxStepBytes = 512 * 1024;
/**
 * At startup, up to this many previously lost messages that the checkpoint still lists are read
 * again.
 */
const maxRecheckedMessages = 1000;

export interface FileIntegrityDeps {
  readonly context: FileStoreContext;
  readonly recovered: RecoveredFileStore;
  readonly log: SegmentedLog;
  readonly checkpoints: FileCheckpoints;
  readonly readErrors: ReadErrorLog;
  readonly store: Pick<MessageStore, "remove" | "describe">;
  /** Null while the store has no tier. */
  readonly tier: () => FileTier | null;
  readonly search: IndexedStore;
  /**
   * Called when the first message was lost, so that the store reads the timestamp of the new first
   * message.
   */
  readonly onFirstMoved: () => void;
}

export class FileIntegrity implements StoreIntegrity, ScrubTarget, TierIntegrity {
  readonly awaited: SequenceSet = new SequenceSet();
  readonly counts: IntegrityCounts = {
    damagedSegments: 0,
    repairedMessages: 0,
    divergentMessages: 0,
  };
  hasSeenDamage: boolean;
  awaitsIndex = false;
  readonly log: SegmentedLog;
  readonly #deps: FileIntegrityDeps;
  readonly #context: FileStoreContext;
  readonly #index: MessageIndex;
  readonly #lost: LostList;
  /** Segments that are damaged or have restored records, and have not been rewritten yet. */
  readonly #unrepaired: Set<Segment> = new Set();
  readonly #waiting: Set<() => void> = new Set();
  #restoredBytes = 0;
  /** The number of messages lost since the last log line. */
  #unreported = 0;
  #isCheckpointStale: boolean;
  #waitUntilMillis = 0;
  #peeked: Block | null = null;
  readonly #timer = new Timer();
  #scrubbing: Disposable | null = null;
  #isClosed = false;

  constructor(deps: FileIntegrityDeps) {
    const { context, recovered } = deps;
    this.#deps = deps;
    this.#context = context;
    this.log = deps.log;
    this.#index = recovered.index;
    this.#lost = recovered.lost;
    this.#isCheckpointStale = recovered.isCheckpointStale;
    this.hasSeenDamage = recovered.hasDamage;
  }

  get lost(): SequenceView {
    return this.#lost.all;
  }

  /** Called once, after recovery has succeeded. */
  start(): void {
    const { all, kept } = this.#lost;
    all.eachRun((first, last) => {
      this.#await(first, last);
      return true;
    });
    const view = new MessageView();
    let at = kept.nextPresent(0);
    for (let left = maxRecheckedMessages; at >= 0 && left > 0; left--) {
      this.peek(at, view);
      at = kept.nextPresent(at + 1);
    }
    if (this.#isCheckpointStale && all.size > 0) {
      // Once the checkpoint is deleted, only this record preserves the last sequence.
      this.log.skipTo(this.#index.state.lastSequence + 1);
    }
    if (this.#lost.isChanged) {
      this.#reviewAfter(reviewMillis);
    }
    this.#scrubbing = this.#context.scrubber?.add(this) ?? null;
  }

  close(): void {
    this.#isClosed = true;
    this.#scrubbing?.[Symbol.dispose]();
    this.#timer.close();
    this.save();
  }

  /** Throws DiskError. */
  beforeWrite(): void {
    const { messages, firstSequence } = this.#index.state;
    // A new segment's header records the log's first sequence, and recovery drops every message
    // below it.
    assert(
      messages === 0 || this.log.firstSequence <= firstSequence,
      "the log begins after a present message",
    );
    // A message that came back from the tier is still listed, and recovery would ignore its
    // tombstone.
    if (this.#lost.isUrgent || (this.#lost.isChanged && this.#deps.tier() !== null)) {
      this.#lost.save(this.#context.deps, this.#context.directory);
    }
    if (this.#isCheckpointStale) {
      this.#deps.checkpoints.discard();
      this.#isCheckpointStale = false;
    }
  }

  /** Makes the list of lost messages durable. A failure fails the log. */
  save(): void {
    if (this.#lost.isChanged && this.log.failure === null) {
      const failure = failureOf(() => this.#lost.save(this.#context.deps, this.#context.directory));
      if (failure !== null) {
        this.log.fail(failure.message);
      }
    }
  }

  // --- reading

  nextPresent(from: number): number {
    const next = this.#index.nextPresent(from);
    return next > this.#index.state.lastSequence ? Number.POSITIVE_INFINITY : next;
  }

  nextAbsent(from: number): number {
    return this.#index.nextAbsent(from);
  }

  awaits(from: number, below: number): boolean {
    if (this.awaited.size === 0) {
      return false;
    }
    const next = this.awaited.nextPresent(from);
    return (
      next >= 0 &&
      next < below &&
      (this.awaitsIndex || this.#context.deps.clock.monotonicMillis() < this.#waitUntilMillis)
    );
  }

  whenRepaired(onRepaired: () => void): void {
    if (this.awaited.size > 0) {
      this.#waiting.add(onRepaired);
    }
  }

  peek(sequence: number, into: MessageView): boolean {
    return sequence >= this.#firstLocal && this.peekStored(sequence, into);
  }

  peekStored(sequence: number, into: MessageView): boolean {
    const firstStored = this.log.list.segments[0]?.firstSequence ?? Number.POSITIVE_INFINITY;
    if (!this.#index.isPresent(sequence) || sequence < Math.min(firstStored, this.#firstLocal)) {
      return false;
    }
    let block = this.#peeked;
    try {
      if (block === null || block.isGone || block.find(sequence) < 0) {
        block = this.log.list.uncachedBlockOf(sequence);
      }
    } catch (failure) {
      this.#deps.readErrors.report(failure);
      return false;
    }
    const at = messageAt(block, sequence);
    if (block === null || at < 0) {
      if (sequence >= this.#firstLocal) {
        this.#lose(sequence);
      }
      return false;
    }
    // The last block of a run of reads is dropped, so that an idle store keeps none.
    this.#peeked = block.findFrom(sequence + 1) < 0 ? null : block;
    fillView(into, block.bytes, block.view, at);
    return true;
  }

  prefetch(from: number, bytes: number, onDone: () => void): void {
    const { list } = this.log;
    const first = this.nextPresent(Math.max(from, this.#firstLocal));
    const segment = bytes > 0 && Number.isFinite(first) ? list.segmentOf(first) : null;
    let offset = -1;
    if (segment !== null) {
      failureOf(() => {
        const table = list.reader.table(segment);
        offset = table.offsetOf(table.find(first));
      });
    }
    if (segment === null || offset < 0) {
      onDone();
      return;
    }
    const [next, left] = [list.sequenceAfter(segment), bytes - (segment.end - offset)];
    this.#context.deps.disk.prefetch(segment.path, offset, bytes, () => {
      if (!this.#isClosed) {
        this.prefetch(Math.min(next, this.#index.state.lastSequence + 1), left, onDone);
      }
    });
  }

  beginPeeks(): RecordPass {
    return new RecordPass((sequence) => {
      try {
        return sequence < this.#firstLocal
          ? null
          : this.log.list.uncachedBlockOf(sequence, "borrowed");
      } catch (failure) {
        this.#deps.readErrors.report(failure);
        return null;
      }
    });
  }

  hashOf(message: MessageView): number {
    const { bytes, subjectStart, bodyStart, bodyLength, timeMicros } = message;
    const content = this.#context.deps.checksum.lowOf(bytes, subjectStart, bodyStart + bodyLength);
    return (content ^ timeMicros) >>> 0;
  }

  reserve(bytes: number): number {
    return this.#context.scrubber?.reserve(bytes) ?? Number.POSITIVE_INFINITY;
  }

  // --- losing

  /**
   * Marks a present but unreadable message as lost, unless the tier has it. Returns true if that
   * changed the store's first message.
   */
  noteLost(sequence: number): boolean {
    const segment = sequence < this.#firstLocal ? null : this.log.list.segmentOf(sequence);
    if (this.#deps.tier()?.switchToUploaded(sequence) === true) {
      if (segment !== null) {
        this.#noteDamaged(segment);
      }
      return false;
    }
    if (segment !== null) {
      segment.live--;
      segment.isRepaired = false;
      this.#noteDamaged(segment);
    }
    const isMoved = this.#index.vanished(sequence);
    this.#unreported++;
    this.#lost.add(sequence);
    this.#await(sequence, sequence);
    this.#reviewAfter(reviewMillis);
    return isMoved;
  }

  markLost(first: number, last: number): void {
    this.#lost.add(first, last);
    this.#await(first, last);
    this.#deps.tier()?.reclaimLost();
    this.#reviewAfter(reviewMillis);
  }

  discard(sequence: number): void {
    if (attemptRead(() => this.#deps.store.remove(sequence, false)) === true) {
      this.#peeked = null;
      this.markLost(sequence, sequence);
    }
  }

  removeLost(first: number, last: number): void {
    const { all } = this.#lost;
    if (all.size === 0 || this.log.failure !== null) {
      return;
    }
    for (let at = all.nextPresent(first); at >= 0 && at <= last; at = all.nextPresent(at)) {
      const end = Math.min(last, all.nextAbsent(at) - 1);
      this.#lost.removed(at, end);
      this.awaited.removeRange(at, end);
      this.log.removeUncounted(at, end);
      this.#deps.tier()?.onLostRemoved(at, end);
      this.#reviewAfter(reviewMillis);
    }
  }

  reviewSoon(): void {
    this.#reviewAfter(reviewMillis);
  }

  giveUp(first: number, last: number): void {
    this.awaited.removeRange(first, last);
    if (this.awaitsIndex) {
      this.#deps.tier()?.reclaimLost();
    }
    this.#reviewAfter(reviewMillis);
  }

  keepWaiting(): void {
    this.#waitUntilMillis = this.#context.deps.clock.monotonicMillis() + awaitedMillis;
  }

  // --- repairing

  restore(message: NewMessage): boolean {
    const { log } = this;
    const { deps, cost } = this.#context;
    const { sequence, headerLength, bodyLength } = message;
    if (!this.#lost.all.has(sequence) || log.failure !== null) {
      return false;
    }
    this.#reviewAfter(reviewMillis);
    if (
      sequence < this.#firstLocal ||
      sequence <= (this.#deps.tier()?.remote.uploadedSequence ?? 0)
    ) {
      // The object lacks the message, and a copy in a segment would not outlive it.
      if (!this.awaitsIndex) {
        this.awaited.remove(sequence);
      }
      return false;
    }
    if (this.#restoredBytes >= maxRestoredBytes) {
      return false;
    }
    const segment = log.list.segmentOf(sequence) ?? log.list.segments[0] ?? log.active;
    const subject = new TextBytes().set(message.subject);
    const record = new Uint8Array(messageLength(message, subject));
    const view = new DataView(record.buffer);
    // The checksum is added when the segment is rewritten.
    writeMessage(record, view, 0, message, subject, 0, backUnknown, deps.copyBytes);
    this.#putBack(segment, sequence, record);
    segment.live++;
    if (!this.#index.miscounted.has(sequence)) {
      segment.liveBytes += record.length;
      log.liveBytes += record.length;
    }
    this.#index.restored(message, messageCost(cost, subject.length, headerLength, bodyLength));
    log.firstSequence = Math.min(log.firstSequence, sequence);
    this.#lost.restored(sequence);
    this.awaited.remove(sequence);
    this.keepWaiting();
    return true;
  }

  *examine(segment: Segment): Generator<number, void> {
    const { list } = this.log;
    const { deps, name } = this.#context;
    deps.log.error(`JetStream: ${name}: the scrubber found damage in ${segment.path}`);
    this.#noteDamaged(segment);
    if (segment === this.log.active) {
      this.log.finish(segment);
    }
    const end = Math.min(list.sequenceAfter(segment), this.#index.state.lastSequence + 1);
    let next = this.nextPresent(Math.max(segment.firstSequence, this.#firstLocal));
    while (next < end && list.segments.includes(segment)) {
      const table = list.reader.table(segment);
      const entry = table.find(next);
      const below = entry + 1 < table.count ? Math.min(end, table.firstOf(entry + 1)) : end;
      // A block without a position has not been written yet.
      const block = table.offsetOf(entry) < 0 ? null : list.reader.fromDisk(segment, entry);
      for (; next < below; next = this.nextPresent(next + 1)) {
        if (messageAt(block, next) < 0 && !segment.restored?.has(next)) {
          this.#rescue(segment, segment.blocks.get(entry) ?? null, next);
        }
      }
      yield block?.used ?? 0;
      next = this.nextPresent(below);
    }
    this.#unrepaired.add(segment);
    this.#reviewAfter(reviewMillis);
  }

  // --- internals

  get #firstLocal(): number {
    return this.#deps.tier()?.remote.firstLocalSequence ?? 0;
  }

  /** Like `peek`, but a remote message is described from its object's index. */
  #describe(sequence: number, into: MessageView): boolean {
    return sequence < this.#firstLocal
      ? attemptRead(() => this.#deps.store.describe(sequence, into)) === true
      : this.peek(sequence, into);
  }

  /**
   * Restores a message that the file lacks from the cache, or marks it as lost if it is not cached.
   */
  #rescue(segment: Segment, cached: Block | null, sequence: number): void {
    const at = messageAt(cached, sequence);
    if (cached === null || at < 0) {
      this.#lose(sequence);
    } else if (at < cached.written) {
      const length = cached.view.getUint32(at, true);
      this.#putBack(segment, sequence, cached.bytes.slice(at, at + length));
    }
  }

  #putBack(segment: Segment, sequence: number, record: Uint8Array<ArrayBuffer>): void {
    this.log.restore(segment, sequence, record);
    this.#restoredBytes += record.length;
    this.counts.repairedMessages++;
    this.#unrepaired.add(segment);
    this.#peeked = null;
  }

  #lose(sequence: number): void {
    if (this.log.failure === null && this.noteLost(sequence)) {
      this.#deps.onFirstMoved();
    }
  }

  #await(first: number, last: number): void {
    if (this.#context.isReplayable) {
      this.awaited.addRange(first, last);
      this.keepWaiting();
    }
  }

  #noteDamaged(segment: Segment): void {
    this.hasSeenDamage = true;
    this.counts.damagedSegments += segment.isDamaged ? 0 : 1;
    segment.isDamaged = true;
    this.#unrepaired.add(segment);
  }

  #reviewAfter(millis: number): void {
    this.#timer.ensure(this.#context.deps.timers, millis, () => this.#review());
  }

  #review(): void {
    const { deps, name, cost } = this.#context;
    if (this.#unreported > 0) {
      deps.log.error(`JetStream: ${name}: ${this.#unreported} messages are lost to damaged files`);
      this.#unreported = 0;
    }
    this.save();
    if (this.log.failure !== null) {
      return;
    }
    this.#repairSegments();
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const onRepaired of waiting) {
      onRepaired();
    }
    if (this.#index.miscounted.size > 0 && this.awaited.size === 0) {
      const source = {
        nextPresent: (from: number) => this.nextPresent(from),
        peek: (sequence: number, into: MessageView) => this.#describe(sequence, into),
      };
      const outcome = recountStep(this.#index, this.#deps.search, source, cost);
      if (outcome !== "done") {
        this.#reviewAfter(outcome === "more" ? 1 : retryMillis);
      }
    }
  }

  /**
   * A segment is rewritten when nothing in it is awaited. One with lost messages and nothing
   * restored is left for inspection.
   */
  #repairSegments(): void {
    const { list } = this.log;
    const isFull = this.#restoredBytes >= maxRestoredBytes;
    for (const segment of this.#unrepaired) {
      if (!list.segments.includes(segment)) {
        this.#unrepaired.delete(segment);
        for (const { length } of segment.restored?.values() ?? []) {
          this.#restoredBytes -= length;
        }
      } else if (!segment.isRepaired) {
        const blocking = segment.restored === null ? this.#lost.all : this.awaited;
        const next = blocking.nextPresent(segment.firstSequence);
        const isComplete = next < 0 || next >= list.sequenceAfter(segment);
        if (isComplete || (isFull && segment.restored !== null)) {
          this.log.repair(segment);
        }
      }
      if (segment.isRepaired) {
        this.#reviewAfter(reviewMillis);
      }
    }
  }
}

/**
 * Corrects the subject totals and the byte count of an index after messages were permanently lost.
 * The subject and size of an unreadable message are unknown, so the index still includes them. All
 * remaining messages are counted again, a few in each step. Returns "done" when the index has taken
 * the new totals, and "failed" when a message could not be read.
 */
function recountStep(
  index: MessageIndex,
  store: IndexedStore,
  source: Pick<StoreIntegrity, "nextPresent" | "peek">,
  cost: CostKind,
): "done" | "more" | "failed" {
  index.recount ??= new MessageIndex(store, index.state.firstSequence);
  const { recount } = index;
  const view = new MessageView();
  const message = emptyMessage();
  const subject = new TextBytes();
  let bytes = 0;
  for (let count = 0; count < maxStepMessages && bytes < maxStepBytes; count++) {
    const sequence = source.nextPresent(recount.state.lastSequence + 1);
    if (sequence > index.state.lastSequence) {
      index.adopt(recount);
      return "done";
    }
    if (!source.peek(sequence, view)) {
      return "failed";
    }
    const size = messageCost(cost, view.subjectLength, view.headerLength, view.bodyLength);
    message.sequence = sequence;
    recount.added(message, subject.copy(view.bytes, view.subjectStart, view.subjectLength), size);
    bytes += size;
  }
  return "more";
}
