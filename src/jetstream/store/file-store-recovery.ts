// Rebuilds a file store's index, either from its checkpoint and the records after it, or from all records. Messages that should
// exist but are not found are listed as lost.

import { SequenceSet } from "../../base/sequence-set.ts";
import { messageOrRethrow } from "../../base/server-error.ts";
import { TextBytes } from "../../base/text-bytes.ts";
import type { Sealer } from "../../storage/crypto/sealing.ts";
import { readCheckpoint } from "../../storage/log/checkpoint-file.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";
import { type LogCheckpoint, LogRecovery } from "../../storage/log/log-recovery.ts";
import type { RecoveryVisitor } from "../../storage/log/log-walk.ts";
import { fieldOffset } from "../../storage/log/record.ts";
import { truncateReplayableTail } from "../../storage/log/replayable-tail.ts";
import { isBefore, type LogPosition, type RewrittenTail } from "../../storage/log-tail.ts";
import { SegmentList } from "../../storage/segment/segment-list.ts";
import { SegmentReader } from "../../storage/segment/segment-reader.ts";
import { LostList, loadLost } from "./lost-list.ts";
import { type CostKind, messageCost } from "./message-cost.ts";
import { type IndexedStore, MessageIndex } from "./message-index.ts";
import { emptyMessage, type LostMessages, messageTag, type NewMessage } from "./message-store.ts";
import { MessageView } from "./message-view.ts";
import { fillView } from "./record-view.ts";
import type { Scrubber } from "./scrubber.ts";

export interface FileStoreContext {
  readonly deps: LogDeps;
  /** Created when the first message is written. */
  readonly directory: string;
  /** Identifies the stream in log lines. */
  readonly name: string;
  readonly sealer: Sealer | null;
  readonly isRelaxed: boolean;
  /**
   * True if unsynced messages can be replayed from the Raft log. Recovery then truncates the log at the first gap in its unsynced
   * part.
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
  /** Messages that reappeared because their tombstones were damaged. They must be removed again. */
  readonly reappeared: readonly number[];
  /** The checkpoint describes more than the log contains. It must be deleted before the log grows past that point again. */
  readonly isCheckpointStale: boolean;
  /** Damage was found, or the log is shorter than its checkpoint says. */
  readonly hasDamage: boolean;
  /** If false, the first message must be read to get its timestamp. */
  readonly isFirstTimeKnown: boolean;
}

export const checkpointName = "index";

/** The contents of a checkpoint file. */
interface Known {
  readonly checkpoint: LogCheckpoint;
  readonly index: MessageIndex;
  readonly lost: LostMessages;
}

/** Throws DiskError. */
function recoverFileStore(context: FileStoreContext, store: IndexedStore): RecoveredFileStore {
  const { deps, directory, sealer, isReplayable } = context;
  deps.group.redo?.repair(directory);
  const end = isReplayable ? truncateReplayableTail(deps, directory, sealer) : null;
  const found = readKnown(context, store);
  const known = found !== null && isWithin(found.checkpoint, end) ? found : null;
  const lost = LostList.read(deps, directory);
  if (known !== null) {
    const { index } = known;
    const recovery = recoveryOf(context, known.checkpoint, lost);
    const { firstSequence } = index.state;
    if (recovery.checkpoint !== null && applyRemovals(recovery, index, lost, context.cost)) {
      const isMoved = index.state.firstSequence !== firstSequence && index.state.messages > 0;
      lost.bytes = known.lost.bytes;
      keepLost(known.lost, recovery, lost);
      return { ...finish(context, recovery, index, lost, null), isFirstTimeKnown: !isMoved };
    }
  }
  // The failed attempt modified the checkpoint's index, so read it again for the comparison.
  const expected = known === null ? null : readKnown(context, store);
  const recovery = recoveryOf(context, null, lost);
  const index = new MessageIndex(store, recovery.firstSequence);
  const recovered = finish(context, recovery, index, lost, expected);
  const isCheckpointStale = found !== null && isAhead(found.checkpoint, recovery.list);
  const hasDamage = recovered.hasDamage || (isCheckpointStale && known !== null);
  return { ...recovered, isCheckpointStale, hasDamage };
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

/** True if the log, which may have been truncated at `end`, still contains everything that the checkpoint covers. */
function isWithin({ segment, offset }: LogCheckpoint, end: LogPosition | null): boolean {
  return end === null || !isBefore(end, { segment, offset });
}

function readKnown(context: FileStoreContext, store: IndexedStore): Known | null {
  const { deps, directory, sealer, firstSequence } = context;
  const path = `${directory}/${checkpointName}`;
  return readCheckpoint(deps, path, sealer, (checkpoint, owned) => {
    const index = new MessageIndex(store, Math.max(1, firstSequence));
    const lost = index.load(owned) ? loadLost(owned) : null;
    return lost === null ? null : { checkpoint, index, lost };
  });
}

function recoveryOf(
  context: FileStoreContext,
  checkpoint: LogCheckpoint | null,
  lost: LostList,
): LogRecovery {
  const { deps, directory, sealer, isRelaxed } = context;
  return new LogRecovery({
    deps,
    directory,
    sealer,
    checkpoint,
    openTag: messageTag.batchContinues,
    firstSequence: Math.max(1, context.firstSequence),
    isRelaxed,
    kept: lost.kept,
    isReplicated: context.isReplayable,
  });
}

/**
 * Replays the scanned records into the index. `expected` is a checkpoint that could not be used as a base, but can reveal losses.
 */
function finish(
  context: FileStoreContext,
  recovery: LogRecovery,
  index: MessageIndex,
  lost: LostList,
  expected: Known | null,
): RecoveredFileStore {
  const replay = new Replay(index, context.cost);
  index.skipTo(recovery.replay(replay));
  const { missing } = replay;
  const reappeared = expected === null ? [] : compare(expected, index, recovery, missing, lost);
  missing.eachRun((first, last) => {
    lost.add(first, last);
    return true;
  });
  lost.reconcile(index, recovery.damagedBytes);
  logDamage(context, lost, recovery.damagedBytes);
  return {
    index,
    lost,
    list: recovery.list,
    nextSequence: index.state.lastSequence + 1,
    wasPurged: recovery.removedBelow > 0,
    tail: recovery.tail,
    recoveredBytes: recovery.walkedBytes,
    reappeared,
    isCheckpointStale: false,
    hasDamage: recovery.damagedBytes > 0 || missing.size > 0,
    isFirstTimeKnown: true,
  };
}

/** Returns the empty state of a store whose files are unreadable. */
function nothingRecovered(context: FileStoreContext, store: IndexedStore): RecoveredFileStore {
  const { deps, sealer } = context;
  const nextSequence = Math.max(1, context.firstSequence);
  return {
    index: new MessageIndex(store, nextSequence),
    lost: new LostList(),
    list: new SegmentList([], new SegmentReader(deps, sealer, 0n)),
    nextSequence,
    wasPurged: false,
    tail: null,
    recoveredBytes: 0,
    reappeared: [],
    isCheckpointStale: false,
    hasDamage: false,
    isFirstTimeKnown: true,
  };
}

/**
 * Applies the tombstones after the checkpoint to the messages before it. Returns false if one of those messages is unreadable.
 */
function applyRemovals(
  recovery: LogRecovery,
  index: MessageIndex,
  { kept }: LostList,
  cost: CostKind,
): boolean {
  const { state } = index;
  const { removed, removedBelow, list } = recovery;
  if (removedBelow > state.lastSequence && kept.size === 0) {
    index.clear(removedBelow);
    list.uncountAll();
  }
  let isDone = true;
  const removeRun = (first: number, last: number): boolean => {
    const end = Math.min(last, state.lastSequence);
    for (let at = index.nextPresent(first); isDone && at <= end; at = index.nextPresent(at + 1)) {
      isDone = kept.has(at) || removeOne(list, index, at, cost);
    }
    return isDone;
  };
  removeRun(0, removedBelow - 1);
  removed.eachRun(removeRun);
  return isDone;
}

function removeOne(
  list: SegmentList,
  index: MessageIndex,
  sequence: number,
  kind: CostKind,
): boolean {
  const view = new MessageView();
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
 * Corrects `missing` using the checkpoint: a message that it lists is missing if it was neither found nor removed later. Returns
 * the messages that were found although the checkpoint lists them as removed.
 */
function compare(
  known: Known,
  index: MessageIndex,
  recovery: LogRecovery,
  missing: SequenceSet,
  lost: LostList,
): readonly number[] {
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
  for (; at <= lastSequence; at = expected.nextPresent(at + 1)) {
    if (!index.isPresent(at) && !removed.has(at) && (at > walked || !recovery.isCompacted(at))) {
      missing.add(at);
    }
  }
  const reappeared: number[] = [];
  const end = Math.min(lastSequence, walked);
  for (at = index.nextPresent(0); at <= end; at = index.nextPresent(at + 1)) {
    if (!expected.isPresent(at) && !lost.kept.has(at)) {
      reappeared.push(at);
    }
  }
  index.skipTo(lastSequence + 1);
  return reappeared;
}

function logDamage(context: FileStoreContext, { all }: LostList, damagedBytes: number): void {
  if (damagedBytes > 0 || all.size > 0) {
    context.deps.log.error(
      `JetStream: ${context.name}: ${damagedBytes} damaged bytes in ${context.directory}, ${all.size} messages are lost`,
    );
  }
}

/** Like `recoverFileStore`, but returns an empty state and the reason if the files are unreadable. */
export function attemptRecovery(
  context: FileStoreContext,
  store: IndexedStore,
): { readonly recovered: RecoveredFileStore; readonly failure: string | null } {
  try {
    return { recovered: recoverFileStore(context, store), failure: null };
  } catch (failure) {
    return { recovered: nothingRecovered(context, store), failure: messageOrRethrow(failure) };
  }
}
