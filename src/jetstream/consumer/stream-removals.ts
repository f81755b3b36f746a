// Updates a running consumer when its stream removes messages: its cursor, its ledger and its count
// of missed messages.

import { type StreamLimit, streamLimit } from "../stream/removal/limit-removals.ts";
import type { Pending } from "./ack/pending.ts";
import type { OwnedCore } from "./consumer-core.ts";
import {
  applyPurge,
  applyPurgeProgress,
  applyRemoval,
  followsPurgeProgress,
} from "./state/removals.ts";

type Delivery = readonly [sequence: number, consumerSequence: number, deliveries: number];

/** The numbers of undelivered and of unacknowledged messages. */
export interface Unfinished {
  readonly undelivered: number;
  readonly pending: number;
  /** The unacknowledged messages that max_msgs or max_bytes removes. Each gets an advisory. */
  readonly evicted: readonly Delivery[];
}

export const nothingUnfinished: Unfinished = { undelivered: 0, pending: 0, evicted: [] };

export function followRemoval(
  core: OwnedCore,
  sequence: number,
  isPurged: boolean,
  limit: StreamLimit | null,
): void {
  if (core.isFenced) {
    return;
  }
  const isAhead = core.cursor.removed(sequence);
  if (limit !== null && (isAhead || core.ledger.isUnfinished(sequence))) {
    core.noteMissed(limit, 1);
  }
  // Each publish to a full stream comes here for every lagging consumer, whose ledger does not
  // know the message.
  if (isAhead && !isPurged && core.order === null) {
    return;
  }
  const { store } = core.deps.stream;
  if (isPurged || core.order !== null) {
    core.removedTicket = store.written;
  }
  if (isPurged && core.isUndelivered(sequence)) {
    core.order?.onPurged();
  }
  if (applyRemoval(core.ledger, store, sequence, isPurged, core)) {
    core.owner.touch();
  }
}

/**
 * A bulk removal for a limit may empty the store without naming its messages, so the missed ones
 * are the difference between two counts.
 */
export function countBeforeExpiry(
  { cursor, ledger }: OwnedCore,
  below: number,
  limit: StreamLimit,
): Unfinished {
  const hasAny = cursor.next < below || ledger.order !== null;
  const undelivered = hasAny ? (cursor.exactPending ?? 0) : 0;
  const pending = ledger.pendingBelow(below);
  if (undelivered + pending === 0) {
    return nothingUnfinished;
  }
  const evicted = oldestOf(ledger.pending, limit === streamLimit.maxAge ? 0 : pending);
  return { undelivered, pending, evicted };
}

function oldestOf(pending: Pending, count: number): readonly Delivery[] {
  const oldest: Delivery[] = [];
  for (let at = pending.first(); oldest.length < count; at = pending.after(at)) {
    oldest.push([pending.sequence(at), pending.consumerSequence(at), pending.deliveries(at)]);
  }
  return oldest;
}

export function followExpiry(
  core: OwnedCore,
  below: number,
  before: Unfinished,
  limit: StreamLimit,
): void {
  const undelivered =
    before.undelivered === 0 ? 0 : Math.max(0, before.undelivered - core.cursor.pending);
  const missed = undelivered + before.pending - core.ledger.pendingBelow(below);
  if (missed > 0 && !core.isFenced) {
    core.noteMissed(limit, missed);
    for (const [sequence, consumerSequence, deliveries] of before.evicted) {
      if (!core.ledger.isUnfinished(sequence)) {
        core.onPendingRemoved(sequence, consumerSequence, deliveries, false);
      }
    }
  }
}

export function followPurgeProgress(core: OwnedCore, from: number, below: number): void {
  const { store } = core.deps.stream;
  if (!core.isFenced && followsPurgeProgress(core.ledger)) {
    core.removedTicket = store.written;
    applyPurgeProgress(core.ledger, store, from, below);
  }
}

export function followPurge(core: OwnedCore, isPrefix: boolean, isReported: boolean): void {
  const { store } = core.deps.stream;
  if (core.isFenced) {
    return;
  }
  core.removedTicket = store.written;
  applyPurge(core.ledger, store, isPrefix, isReported);
  core.order?.onPurged();
  core.cursor.purged();
  core.owner.wantPump();
}
