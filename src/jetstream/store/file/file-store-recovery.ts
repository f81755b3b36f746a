// Rebuilds a file store's index, either from its checkpoint and the records after it, or from all
// records. Messages that should exist but are not found are listed as lost.

import type { Gradual } from "../../../base/gradual.ts";
import { SequenceSet } from "../../../base/sequence-set.ts";
import { failureOf, messageOrRethrow } from "../../../base/server-error.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import type { Sealer } from "../../../storage/crypto/sealing.ts";
import type { ChunkPosition } from "../../../storage/file/chunked-file.ts";
import { readCheckpoint } from "../../../storage/log/checkpoint-file.ts";
import { type LogCheckpoint, LogRecovery } from "../../../storage/log/log-recovery.ts";
import type { RecoveryVisitor } from "../../../storage/log/log-walk.ts";
import { fieldOffset, recordOverhead } from "../../../storage/log/record.ts";
import { truncateReplayableTail } from "../../../storage/log/replayable-tail.ts";
import { isBefore, type LogPosition, type RewrittenTail } from "../../../storage/log-tail.ts";
import { RecoveryProgress } from "../../../storage/recovery-progress.ts";
import { SegmentList } from "../../../storage/segment/segment-list.ts";
import { SegmentReader } from "../../../storage/segment/segment-reader.ts";
import type { RemoteMessages } from "../../tier/local/remote-messages.ts";
import { LostCatalogError } from "../../tier/local/tier-catalog.ts";
import {
  type OpenedTier,
  openTier,
  removeStrayIndexes,
  setMessagesAside,
  type TierContext,
} from "../../tier/local/tier-recovery.ts";
import { MessageIndex } from "../index/message-index.ts";
import { fillView } from "../index/record-view.ts";
import { type CostKind, messageCost } from "../message-cost.ts";
import { emptyMessage, type LostMessages, messageTag, type NewMessage } from "../message-store.ts";
import { MessageView } from "../message-view.ts";
import type { Scrubber } from "../scrubber.ts";
import { unavailableOrRethrow } from "../unreadable.ts";
import { LostList, loadLost } from "./lost-list.ts";

export interface FileStoreContext extends TierContext {
  readonly sealer: Sealer | null;
  readonly isRelaxed: boolean;
  /**
   * True if unsynced messages can be replayed from the Raft log. Recovery then truncates the log at
   * the first gap in its unsynced part.
   */
  readonly isReplayable: boolean;
  /** The first sequence of a new stream. */
  readonly firstSequence: number;
  readonly cost: CostKind;
  readonly scrubber: Scrubber | null;
}

export interface RecoveredFileStore {
  readonly index: MessageIndex;
  readonly lost: LostList;
  readonly list: SegmentList;
  readonly nextSequence: number;
  /** The log has a record that removes all messages below some sequence. */
  readonly wasPurged: boolean;
  /** The part of the log that still has to be synced. */
  readonly tail: RewrittenTail | null;
  /** The number of bytes that were scanned, which count towards the next checkpoint. */
  readonly recoveredBytes: number;
  /**
   * The last sequence of the checkpoint from which recovery continued; 0 if it scanned the whole
   * log.
   */
  readonly resumedSequence: number;
  /**
   * The owner's sections of the checkpoint, if it has any and does not describe more than the log
   * contains.
   */
  readonly sections: SavedSections | null;
  /** Messages that reappeared because their tombstones were damaged. They must be removed again. */
  readonly reappeared: readonly number[];
  /**
   * The checkpoint describes more than the log contains. It must be deleted before the log grows
   * past that point again.
   */
  readonly isCheckpointStale: boolean;
  /** Damage was found, or the log is shorter than its checkpoint says. */
  readonly hasDamage: boolean;
  /** If false, the first message must be read to get its timestamp. */
  readonly isFirstTimeKnown: boolean;
  /** The messages below this sequence have to be read from the tier. */
  readonly firstLocalSequence: number;
  /**
   * True if remote messages had to be added from their indexes, which a new checkpoint would avoid
   * next time.
   */
  readonly hasReadIndexes: boolean;
}

interface SavedSections {
  readonly position: ChunkPosition;
  readonly lastSequence: number;
}

export const checkpointName = "index";
/** The number of messages that one step of recovery removes or compares. */
const stepMessages = 1024;

/** The contents of a checkpoint file. */
interface Known {
  readonly checkpoint: LogCheckpoint;
  readonly index: MessageIndex;
  readonly lost: LostMessages;
  readonly sections: SavedSections | null;
}

/** The files of a store, as far as they are read before its log. */
interface Found {
  readonly context: FileStoreContext;
  readonly tier: OpenedTier | null;
  readonly lost: LostList;
  readonly progress: RecoveryProgress;
}

/** Throws DiskError. */
function* recoverFileStore(
  context: FileStoreContext,
  tier: OpenedTier | null,
): Gradual<RecoveredFileStore> {
  const { deps, directory, sealer, isReplayable, name } = context;
  const progress = new RecoveryProgress(deps, name.replace("/", " > "));
  const end = isReplayable ? yield* truncateReplayableTail(deps, directory, sealer) : null;
  const stored = yield* readKnown(context, progress);
  const known = stored !== null && isWithin(stored.checkpoint, end) ? stored : null;
  const found = { context, tier, lost: LostList.read(deps, directory), progress };
  const resumed =
    known === null || known.index.times.isPartial ? null : yield* resume(found, known);
  if (resumed !== null) {
    return resumed;
  }
  // The failed attempt modified the checkpoint's index, so read it again for the comparison, which
  // needs no subjects.
  stored?.index.keepOnlySequences();
  const expected = known === null ? null : yield* readKnown(context, progress);
  expected?.index.keepOnlySequences();
  const recovery = yield* recoveryOf(found, null);
  const firstRemote = tier?.remote.objects[0]?.firstSequence ?? recovery.firstSequence;
  const index = new MessageIndex(null, Math.min(recovery.firstSequence, firstRemote));
  const recovered = yield* finish(found, recovery, index, expected);
  const isCheckpointStale = stored !== null && isAhead(stored.checkpoint, recovery.list);
  const hasDamage = recovered.hasDamage || (isCheckpointStale && known !== null);
  const isOfLog = !isCheckpointStale && known?.checkpoint.salt === recovery.list.reader.salt;
  return { ...recovered, isCheckpointStale, hasDamage, sections: isOfLog ? known.sections : null };
}

/** Continues from a checkpoint. Returns null if it does not fit the files. */
function* resume(found: Found, known: Known): Gradual<RecoveredFileStore | null> {
  const { index, checkpoint, sections } = known;
  const { lost, tier } = found;
  // If all messages of the checkpoint have become remote, it needs none of its segments.
  const isRemote = checkpoint.nextSequence <= (tier?.remote.firstLocalSequence ?? 0);
  const recovery = yield* recoveryOf(found, isRemote ? null : checkpoint);
  const { firstSequence, lastSequence: resumedSequence } = index.state;
  const fits = isRemote ? !isAhead(checkpoint, recovery.list) : recovery.checkpoint !== null;
  if (!fits || !(yield* attemptRemovals(found, recovery, index))) {
    return null;
  }
  const isMoved = index.state.firstSequence !== firstSequence && index.state.messages > 0;
  lost.bytes = known.lost.bytes;
  keepLost(known.lost, recovery, lost);
  const recovered = yield* finish(found, recovery, index, null);
  return { ...recovered, isFirstTimeKnown: !isMoved, resumedSequence, sections };
}

function isAhead({ segment, offset }: LogCheckpoint, { last }: SegmentList): boolean {
  const isInLast = last?.lastNumber === segment && last.end < offset;
  return last === undefined || last.lastNumber < segment || isInLast;
}

/** Messages that a checkpoint lists as lost are still lost, unless a later tombstone names them. */
function keepLost({ sequences }: LostMessages, recovery: LogRecovery, lost: LostList): void {
  for (const sequence of sequences) {
    if (!recovery.removed.has(sequence)) {
      lost.add(sequence);
    }
  }
}

/**
 * True if the log, which may have been truncated at `end`, still contains everything that the
 * checkpoint covers.
 */
function isWithin({ segment, offset }: LogCheckpoint, end: LogPosition | null): boolean {
  return end === null || !isBefore(end, { segment, offset });
}

function readKnown(context: FileStoreContext, progress: RecoveryProgress): Gradual<Known | null> {
  const { deps, directory, sealer, firstSequence } = context;
  const path = `${directory}/${checkpointName}`;
  return readCheckpoint(deps, path, sealer, function* (checkpoint, owned) {
    const index = new MessageIndex(null, Math.max(1, firstSequence));
    const size = deps.disk.size(path);
    const loading = index.load(owned);
    let step = loading.next();
    for (; step.done !== true; step = loading.next()) {
      progress.note("loading its checkpoint", owned.position.chunk, size);
      yield;
    }
    const lost = step.value ? loadLost(owned) : null;
    if (lost === null) {
      return null;
    }
    const { lastSequence } = index.state;
    const sections = owned.hasMore() ? { position: owned.position, lastSequence } : null;
    return { checkpoint, index, lost, sections };
  });
}

function* recoveryOf(
  { context, tier, lost, progress }: Found,
  checkpoint: LogCheckpoint | null,
): Gradual<LogRecovery> {
  const { deps, directory, sealer, isRelaxed } = context;
  const recovery = new LogRecovery({
    deps,
    directory,
    sealer,
    checkpoint,
    head: tier?.saved ?? null,
    openTag: messageTag.batchContinues,
    firstSequence: Math.max(1, context.firstSequence),
    isRelaxed,
    kept: lost.kept,
    isReplicated: context.isReplayable,
    progress,
  });
  yield* recovery.gather();
  return recovery;
}

/**
 * Replays the scanned records into the index. `expected` is a checkpoint that could not be used as
 * a base, but can reveal losses.
 */
function* finish(
  { context, tier, lost }: Found,
  recovery: LogRecovery,
  index: MessageIndex,
  expected: Known | null,
): Gradual<RecoveredFileStore> {
  const replay = new Replay(index, context.cost);
  const remote = tier?.remote ?? null;
  let firstLocalSequence = remote?.firstLocalSequence ?? 0;
  const { missing } = replay;
  const hasReadIndexes = firstLocalSequence > index.state.lastSequence + 1;
  remote?.appendTo(index, recovery.removedBelow, firstLocalSequence, recovery.removed, missing);
  index.skipTo(yield* recovery.replay(replay));
  if (remote !== null && remote.uploadedSequence > index.state.lastSequence) {
    // The log has lost its end, but the objects have those messages.
    firstLocalSequence = remote.uploadedSequence + 1;
    remote.appendTo(index, recovery.removedBelow, firstLocalSequence, recovery.removed, missing);
  }
  const reappeared =
    expected === null ? [] : yield* compare(expected, index, recovery, missing, lost);
  missing.eachRun((first, last) => {
    lost.add(first, last);
    return true;
  });
  lost.reconcile(index, recovery.damagedBytes);
  // Beyond the checkpoint, nothing shows which of the missing sequences were live.
  const unknown = missing.size - missing.countBetween(0, expected?.index.state.lastSequence ?? 0);
  logDamage(context, lost, recovery.damagedBytes, remote, unknown);
  return {
    index,
    lost,
    list: recovery.list,
    nextSequence: index.state.lastSequence + 1,
    wasPurged: recovery.removedBelow > 0,
    tail: recovery.tail,
    recoveredBytes: recovery.walkedBytes,
    resumedSequence: 0,
    sections: null,
    reappeared,
    isCheckpointStale: false,
    hasDamage: recovery.damagedBytes > 0 || missing.size > 0,
    isFirstTimeKnown: true,
    firstLocalSequence,
    hasReadIndexes,
  };
}

/** Returns the empty state of a store whose files are unreadable. */
function nothingRecovered(context: FileStoreContext): RecoveredFileStore {
  const { deps, sealer } = context;
  const nextSequence = Math.max(1, context.firstSequence);
  return {
    index: new MessageIndex(null, nextSequence),
    lost: new LostList(),
    list: new SegmentList([], new SegmentReader(deps, sealer, 0n)),
    nextSequence,
    wasPurged: false,
    tail: null,
    recoveredBytes: 0,
    resumedSequence: 0,
    sections: null,
    reappeared: [],
    isCheckpointStale: false,
    hasDamage: false,
    firstLocalSequence: 0,
    hasReadIndexes: false,
    isFirstTimeKnown: true,
  };
}

function* attemptRemovals(
  found: Found,
  recovery: LogRecovery,
  index: MessageIndex,
): Gradual<boolean> {
  try {
    return yield* applyRemovals(found, recovery, index);
  } catch (failure) {
    unavailableOrRethrow(failure);
    return false;
  }
}

/**
 * Applies the tombstones after the checkpoint to the messages before it. Returns false if one of
 * those messages is unreadable.
 */
function* applyRemovals(
  { context: { cost }, tier, lost: { kept }, progress }: Found,
  recovery: LogRecovery,
  index: MessageIndex,
): Gradual<boolean> {
  const remote = tier?.remote ?? null;
  const { state } = index;
  const { removed, removedBelow, list } = recovery;
  if (removedBelow > state.lastSequence && kept.size === 0) {
    index.clear(removedBelow);
    list.uncountAll();
  }
  const view = new MessageView();
  let isDone = true;
  let count = 0;
  const remove = (sequence: number): boolean =>
    remote !== null && sequence < remote.firstLocalSequence
      ? remote.removeFrom(index, sequence)
      : removeOne(list, index, sequence, cost, view);
  function* removeRun(first: number, last: number): Gradual<void> {
    const end = Math.min(last, state.lastSequence);
    for (let at = index.nextPresent(first); isDone && at <= end; at = index.nextPresent(at + 1)) {
      isDone = kept.has(at) || remove(at);
      count++;
      if (count % stepMessages === 0) {
        progress.note("applying its removals", at, state.lastSequence);
        list.evictAll();
        yield;
      }
    }
  }
  for (const { lastSequence } of remote?.between(state.firstSequence, removedBelow - 1) ?? []) {
    const below = Math.min(removedBelow, lastSequence + 1);
    if (kept.countBetween(0, below) > 0 || remote?.removeHeadFrom(index, below) !== true) {
      yield* removeRun(0, below - 1);
    }
  }
  yield* removeRun(0, removedBelow - 1);
  for (let first = removed.nextPresent(0); isDone && first >= 0 && first <= state.lastSequence;) {
    const end = removed.nextAbsent(first);
    yield* removeRun(first, end - 1);
    first = removed.nextPresent(end);
  }
  return isDone;
}

function removeOne(
  list: SegmentList,
  index: MessageIndex,
  sequence: number,
  kind: CostKind,
  view: MessageView,
): boolean {
  const block = list.blockOf(sequence);
  const at = block?.find(sequence) ?? -1;
  if (block === null || at < 0) {
    return false;
  }
  fillView(view, block.bytes, block.view, at);
  const cost = messageCost(kind, view.subjectLength, view.headerLength, view.bodyLength);
  index.removed(view, cost);
  const segment = list.segmentOf(sequence);
  if (segment !== null) {
    segment.live--;
    segment.liveBytes -= block.view.getUint32(at, true);
  }
  return true;
}

class Replay implements RecoveryVisitor {
  /** Sequences that may have been lost to damage. */
  readonly missing: SequenceSet = new SequenceSet();
  readonly #index: MessageIndex;
  readonly #cost: CostKind;
  readonly #record: MessageView = new MessageView();
  /** Has only the fields that the index needs. */
  readonly #message: NewMessage = emptyMessage();
  readonly #subject: TextBytes = new TextBytes();

  constructor(index: MessageIndex, cost: CostKind) {
    this.#cost = cost;
    this.#index = index;
  }

  message(bytes: Uint8Array, view: DataView, at: number): void {
    const message = this.#message;
    const record = this.#record;
    fillView(record, bytes, view, at);
    message.sequence = record.sequence;
    message.timeMicros = record.timeMicros;
    message.restNanos = record.restNanos;
    message.expiresMicros = record.expiresMicros;
    message.tags = bytes[at + fieldOffset.tags] ?? 0;
    const { subjectLength, headerLength, bodyLength } = record;
    const subject = this.#subject.copy(bytes, record.subjectStart, subjectLength);
    this.#index.added(
      message,
      subject,
      messageCost(this.#cost, subjectLength, headerLength, bodyLength),
    );
  }

  skipped(next: number, timeMicros: number, restNanos: number): void {
    const { state } = this.#index;
    this.#index.skipTo(next);
    if (timeMicros > 0 && timeMicros >= state.lastTimeMicros) {
      state.lastTimeMicros = timeMicros;
      state.lastRestNanos = restNanos;
    }
  }

  lost(first: number, last: number): void {
    this.missing.addRange(first, last);
  }
}

/**
 * Corrects `missing` using the checkpoint: a message that it lists is missing if it was neither
 * found nor removed later. Returns the messages that were found although the checkpoint lists them
 * as removed.
 */
function* compare(
  known: Known,
  index: MessageIndex,
  recovery: LogRecovery,
  missing: SequenceSet,
  lost: LostList,
): Gradual<readonly number[]> {
  const { index: expected } = known;
  const { firstSequence, lastSequence } = expected.state;
  const { removed, removedBelow } = recovery;
  keepLost(known.lost, recovery, lost);
  missing.removeBelow(firstSequence);
  expected.eachGap((first, last) => {
    missing.removeRange(first, last);
    return true;
  });
  const walked = index.state.lastSequence;
  let at = expected.nextPresent(removedBelow);
  for (let count = 1; at <= lastSequence; at = expected.nextPresent(at + 1), count++) {
    if (count % stepMessages === 0) {
      yield;
    }
    if (!index.isPresent(at) && !removed.has(at) && (at > walked || !recovery.isCompacted(at))) {
      missing.add(at);
    }
  }
  const reappeared: number[] = [];
  const end = Math.min(lastSequence, walked);
  at = index.nextPresent(0);
  for (let count = 1; at <= end; at = index.nextPresent(at + 1), count++) {
    if (count % stepMessages === 0) {
      yield;
    }
    if (!expected.isPresent(at) && !lost.kept.has(at)) {
      reappeared.push(at);
    }
  }
  index.skipTo(lastSequence + 1);
  return reappeared;
}

/** Uploaded messages are not counted, because the store takes them from the tier. */
function logDamage(
  context: FileStoreContext,
  { all }: LostList,
  damagedBytes: number,
  remote: RemoteMessages | null,
  unknown: number,
): void {
  const mayBeFewer = unknown * recordOverhead > damagedBytes;
  const count = all.size - all.countBetween(0, remote?.uploadedSequence ?? 0);
  if (damagedBytes > 0 || all.size > 0) {
    context.deps.log.error(
      `JetStream: ${context.name}: ${damagedBytes} damaged bytes in ${context.directory}, ${count} messages are lost${mayBeFewer ? " or had been removed" : ""}`,
    );
  }
}

export interface RecoveryResult {
  readonly recovered: RecoveredFileStore;
  readonly tier: OpenedTier | null;
  readonly failure: string | null;
}

/**
 * Like `recoverFileStore`, but returns an empty state and the reason if the files are unreadable.
 */
export function* attemptRecovery(context: FileStoreContext): Gradual<RecoveryResult> {
  let tier: OpenedTier | null = null;
  try {
    context.deps.group.redo?.repair(context.directory);
    tier = openTier(context);
    const recovered = yield* recoverFileStore(context, tier);
    if (tier !== null) {
      removeStrayIndexes(context.deps, tier, recovered);
    }
    return { recovered, tier, failure: null };
  } catch (failure) {
    const reason = messageOrRethrow(failure);
    const isRebuilt = failure instanceof LostCatalogError && context.isReplayable;
    if (isRebuilt && failureOf(() => setMessagesAside(context, reason)) === null) {
      return yield* attemptRecovery(context);
    }
    return { recovered: nothingRecovered(context), tier, failure: reason };
  }
}
