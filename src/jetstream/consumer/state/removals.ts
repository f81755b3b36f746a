// Updates a consumer's ledger for messages that were removed from its stream. Removals are not in a
// consumer's log, so a running consumer and its replicas agree only because both use these
// functions.

import type { Gradual } from "../../../base/gradual.ts";
import { firstExisting } from "../../store/message-reads.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { type Pending, stepPending } from "../ack/pending.ts";
import type { ConsumerLedger } from "./consumer-ledger.ts";

/**
 * Skipping to the next gap costs several times as much as checking the next message. After a skip
 * this short, `plainSteps` are checked one by one.
 */
const nearSequences = 8;
const plainSteps = 64;

export interface RemovalObserver {
  /** A pending message was dropped from the ledger. */
  onPendingRemoved(
    sequence: number,
    consumerSequence: number,
    deliveries: number,
    isPurged: boolean,
  ): void;
}

/**
 * See `StreamListener.onRemoved`. Returns true if the change was reported to the ledger's recorder.
 */
export function applyRemoval(
  ledger: ConsumerLedger,
  store: MessageStore,
  sequence: number,
  isPurged: boolean,
  observer?: RemovalObserver,
): boolean {
  const { pending } = ledger;
  const isDelivered = !ledger.dropBacklogged(sequence) && sequence <= ledger.deliveredStream;
  const index = isDelivered ? pending.find(sequence) : -1;
  const isExceeded = isDelivered && ledger.exceeded.has(sequence);
  if (index !== -1) {
    const consumerSequence = pending.consumerSequence(index);
    const deliveries = pending.deliveries(index);
    ledger.dropRemoved(index, store.written);
    observer?.onPendingRemoved(sequence, consumerSequence, deliveries, isPurged);
  } else if (isExceeded) {
    ledger.forget(sequence);
  }
  if (isPurged) {
    ledger.purgeBelow(firstExisting(store));
  }
  return index !== -1 || isExceeded;
}

/** See `StreamListener.onPurged`. */
export function applyPurge(
  ledger: ConsumerLedger,
  store: MessageStore,
  isPrefix: boolean,
  isReported: boolean,
): void {
  ledger.purgeBelow(firstExisting(store));
  if (!isReported || ledger.order !== null) {
    dropMissingPending(ledger, store, (index) => ledger.dropPurged(index));
  }
  if (!isPrefix && !isReported) {
    dropMissingBacklogged(ledger, store);
  }
  if (!isPrefix) {
    dropMissingExceeded(ledger, store);
  }
}

/** Whether `applyPurgeProgress` may change the ledger. */
export function followsPurgeProgress({ order, pending }: ConsumerLedger): boolean {
  return (order?.backlogged ?? pending).size > 0;
}

/** See `StreamListener.onPurging`. */
export function applyPurgeProgress(
  ledger: ConsumerLedger,
  store: MessageStore,
  from: number,
  below: number,
): void {
  if (ledger.order !== null) {
    // Pending messages stay to the end. With order per key, a dropped one would free its key before
    // the purge is durable.
    dropMissingBacklogged(ledger, store, from, below);
    return;
  }
  const first = Math.min(from, ledger.purgeCheckedBelow);
  dropMissingPending(ledger, store, (index) => ledger.dropPurged(index), first, below);
  // A replica may learn of a delivery after the removal of its message.
  ledger.purgeCheckedBelow = Math.min(below, ledger.deliveredStream + 1);
}

/** The pending messages that a new leader has copied from its replica of a consumer. */
export interface CopiedPending {
  readonly pending: Pending;
  /** The result of `areAllStored`, from the same turn. */
  readonly areStored: boolean;
}

/**
 * Checks in steps that the stream has every pending message. Also returns false if the stream has
 * changed meanwhile.
 */
export function* areAllStored(pending: Pending, store: MessageStore): Gradual<boolean> {
  const { messages, lastSequence } = store.state;
  for (let index = pending.first(), checked = 1; index !== -1; checked++) {
    if (isMissing(store, pending.sequence(index))) {
      return false;
    }
    index = pending.firstFrom(store.index.nextAbsent(pending.sequence(index) + 1), index);
    if (checked % stepPending === 0) {
      yield;
    }
  }
  return store.state.messages === messages && store.state.lastSequence === lastSequence;
}

/**
 * Updates a recovered ledger. The stream may have lost messages, or removed them before the
 * consumer recorded that.
 */
export function applyMissedRemovals(
  ledger: ConsumerLedger,
  store: MessageStore,
  arePendingStored = false,
): void {
  const firstSequence = firstExisting(store);
  if (ledger.deliveredStream < firstSequence - 1) {
    ledger.purgeBelow(firstSequence);
  } else {
    ledger.dropBelow(firstSequence);
  }
  if (!arePendingStored) {
    dropMissingPending(ledger, store, (index) =>
      ledger.acknowledge(ledger.pending.sequence(index)),
    );
  }
  dropMissingBacklogged(ledger, store);
  dropMissingExceeded(ledger, store);
}

/** `drop` may remove the entry that it is called for, but must not move other entries. */
function dropMissingPending(
  { pending }: ConsumerLedger,
  store: MessageStore,
  drop: (index: number) => void,
  from = 0,
  below = Number.POSITIVE_INFINITY,
): void {
  let stepsLeft = 0;
  for (let index = pending.firstFrom(from); index !== -1 && store.state.deleted > 0;) {
    const sequence = pending.sequence(index);
    if (sequence >= below) {
      return;
    }
    if (isMissing(store, sequence)) {
      drop(index);
    }
    if (stepsLeft-- > 0) {
      index = pending.after(index);
    } else {
      index = pending.firstFrom(store.index.nextAbsent(sequence + 1), index);
      stepsLeft =
        index !== -1 && pending.sequence(index) - sequence < nearSequences ? plainSteps : 0;
    }
  }
}

/** Drops the missing backlogged messages in a range. */
export function dropMissingBacklogged(
  ledger: ConsumerLedger,
  store: MessageStore,
  from = 0,
  below: number = Number.POSITIVE_INFINITY,
): void {
  const backlogged = ledger.order?.backlogged;
  const { deleted, firstSequence, lastSequence } = store.state;
  const end = Math.min(below, deleted > 0 ? lastSequence + 1 : firstSequence);
  for (let at = backlogged?.nextPresent(from) ?? -1; at >= 0 && at < end;) {
    const gap = store.index.nextAbsent(at);
    if (gap === at && isMissing(store, at)) {
      ledger.dropBacklogged(at);
    }
    at = backlogged?.nextPresent(Math.max(gap, at + 1)) ?? -1;
  }
}

/** For a ledger with a backlog, drops the missing messages that were given up. */
function dropMissingExceeded(ledger: ConsumerLedger, store: MessageStore): void {
  if (ledger.order !== null) {
    for (const sequence of ledger.exceeded.keys()) {
      if (sequence <= store.state.lastSequence && isMissing(store, sequence)) {
        ledger.forget(sequence);
      }
    }
  }
}

function isMissing(store: MessageStore, sequence: number): boolean {
  return !store.isPresent(sequence) && !store.integrity?.awaited.has(sequence);
}
