// Converts a consumer's ledger to the state stored in a backup, and that state to a journal
// snapshot. The archive format is handled elsewhere.

import type { SequenceSet } from "../../../base/sequence-set.ts";
import type { MessageStore } from "../../store/message-store.ts";
import type { ConsumerConfig } from "../config/consumer-config.ts";
import type { ConsumerDescription } from "../config/consumer-config-json.ts";
import { startSequenceOf } from "../cursor.ts";
import { ConsumerLedger } from "./consumer-ledger.ts";
import { type StateClock, snapshotOf } from "./consumer-state.ts";
import { type FilterChange, filterChangeUpTo } from "./order-state.ts";

export interface BackedUpPending {
  /** The stream sequence. */
  readonly sequence: number;
  readonly consumerSequence: number;
  /** The wall time of the delivery. */
  readonly timeMillis: number;
}

export interface ConsumerBackup {
  readonly deliveredConsumer: number;
  readonly deliveredStream: number;
  readonly floorConsumer: number;
  readonly floorStream: number;
  readonly pending: readonly BackedUpPending[];
  /** The number of redeliveries by stream sequence. */
  readonly redelivered: ReadonlyMap<number, number>;
  /**
   * See `OrderState.backlogged`. Members above `deliveredStream` are ignored, because the
   * consumer finds them again.
   */
  readonly backlogged?: SequenceSet;
  readonly filterChange?: FilterChange;
  /** Up to this sequence, only the last message of each subject is delivered. */
  readonly resume?: number;
  /** See `ConsumerLedger.trackedFrom`. If it is absent, tracking begins after the ack floor. */
  readonly trackedFrom?: number | undefined;
}

export interface SavableConsumer extends ConsumerDescription {
  readonly offlineReason: string;
  /** With `maxListed`, the lists of the result are truncated to that length. */
  backup(lastSequence: number, maxListed?: number): ConsumerBackup;
}

/** What the restore of a consumer with a backlog needs. */
export interface RestoredOrder {
  readonly blocksOnFailure: boolean;
  /** The restored messages. */
  readonly store: MessageStore;
}

/**
 * Messages above `lastSequence` were delivered after the backup began and are omitted. The result
 * is valid in this turn.
 */
export function backupOf(
  { ledger, resume }: { readonly ledger: ConsumerLedger; readonly resume: number },
  clock: StateClock,
  lastSequence: number,
  maxListed: number = Number.POSITIVE_INFINITY,
): ConsumerBackup {
  const { pending, exceeded, filterChange } = ledger;
  const waiting: BackedUpPending[] = [];
  const redelivered = new Map<number, number>();
  for (let index = pending.first(); index !== -1; index = pending.after(index)) {
    const sequence = pending.sequence(index);
    if (sequence > lastSequence || waiting.length >= maxListed) {
      break;
    }
    waiting.push({
      sequence,
      consumerSequence: pending.consumerSequence(index),
      timeMillis: Math.max(0, Math.round(clock.wallMillis - clock.now + pending.time(index))),
    });
    if (pending.deliveries(index) > 1) {
      redelivered.set(sequence, pending.deliveries(index) - 1);
    }
  }
  for (const [sequence, deliveries] of exceeded) {
    if (redelivered.size >= maxListed) {
      break;
    }
    if (sequence <= lastSequence) {
      redelivered.set(sequence, Math.max(1, deliveries - 1));
    }
  }
  return {
    deliveredConsumer: ledger.deliveredConsumer,
    deliveredStream: Math.min(ledger.deliveredStream, lastSequence),
    floorConsumer: ledger.exactFloorConsumer,
    floorStream: Math.min(ledger.floorStream, lastSequence),
    pending: waiting,
    redelivered,
    trackedFrom: ledger.trackedFrom,
    ...(resume > ledger.deliveredStream && { resume }),
    ...(ledger.order === null ? {} : { backlogged: ledger.order.backlogged }),
    ...(filterChange !== null && { filterChange }),
  };
}

/** A backup has no position beyond its last message, even if `opt_start_seq` is later. */
export function withConfiguredStart(
  backup: ConsumerBackup,
  { optStartSequence }: ConsumerConfig,
): ConsumerBackup {
  const before = startSequenceOf(optStartSequence) - 1;
  return backup.deliveredConsumer === 0 && backup.deliveredStream < before
    ? { ...backup, deliveredStream: before, floorStream: before, trackedFrom: before + 1 }
    : backup;
}

/** Encodes a backup as a journal snapshot, from which a consumer can recover. */
export function snapshotOfBackup(
  backup: ConsumerBackup,
  wallMillis: number,
  keyOrder: RestoredOrder | null = null,
): Uint8Array {
  const ledger = new ConsumerLedger();
  ledger.deliveredConsumer = backup.deliveredConsumer;
  ledger.deliveredStream = backup.deliveredStream;
  ledger.floorConsumer = backup.floorConsumer;
  ledger.floorStream = backup.floorStream;
  const afterFloor = Math.min(backup.floorStream, backup.deliveredStream) + 1;
  // The floor of a consumer that has gone back for passed jobs may be before skipped ones.
  ledger.trackedFrom = Math.min(backup.trackedFrom ?? afterFloor, backup.deliveredStream + 1);
  // A backup comes from a client. A message pending beyond the last delivery would be delivered,
  // and become pending, twice.
  const waiting = backup.pending
    .filter(({ sequence }) => sequence <= backup.deliveredStream)
    .sort((one, other) => one.sequence - other.sequence);
  const known = new Set<number>();
  for (const { sequence, consumerSequence, timeMillis } of waiting) {
    if (!known.has(sequence)) {
      known.add(sequence);
      const deliveries = 1 + (backup.redelivered.get(sequence) ?? 0);
      ledger.pending.add(sequence, consumerSequence, timeMillis, deliveries);
    }
  }
  for (const [sequence, again] of backup.redelivered) {
    if (!known.has(sequence) && sequence <= backup.deliveredStream) {
      ledger.exceeded.set(sequence, again + 1);
      // A backup does not record why a message was given up. Only those above the ack floor can
      // have been blocked.
      if (keyOrder?.blocksOnFailure && sequence > backup.floorStream) {
        ledger.orderByKey().blocked.add(sequence);
      }
    }
  }
  if (keyOrder !== null && backup.backlogged !== undefined) {
    addStoredToBacklog(ledger, backup.backlogged, keyOrder.store);
    // A backlogged message that is also pending would become pending twice.
    for (const sequence of [...known, ...ledger.exceeded.keys()]) {
      ledger.order?.backlogged.remove(sequence);
    }
  }
  if (keyOrder !== null && backup.filterChange !== undefined) {
    const last = Math.min(ledger.deliveredStream, keyOrder.store.state.lastSequence);
    ledger.orderByKey().filterChange = filterChangeUpTo(backup.filterChange, last);
  }
  return snapshotOf(ledger, { now: wallMillis, wallMillis }, backup.resume ?? 0);
}

/**
 * Adds the members that are stored to the backlog. A backup may list any number of others, which
 * are skipped without being visited.
 */
function addStoredToBacklog(
  ledger: ConsumerLedger,
  backlogged: SequenceSet,
  store: MessageStore,
): void {
  const last = Math.min(ledger.deliveredStream, store.state.lastSequence);
  let backloggedEnd = 0;
  let storedEnd = 0;
  for (let at = backlogged.nextPresent(1); at > 0 && at <= last;) {
    let next = Math.min(store.nextPresent(at), last + 1);
    if (next === at) {
      backloggedEnd = backloggedEnd > at ? backloggedEnd : backlogged.nextAbsent(at);
      storedEnd = storedEnd > at ? storedEnd : store.index.nextAbsent(at);
      next = Math.min(backloggedEnd, storedEnd, last + 1);
      ledger.addToBacklog(at, next - at);
    }
    at = backlogged.nextPresent(next);
  }
}
