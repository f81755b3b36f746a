// Compares a consumer with its replica in all state that clients can observe.

import type { Consumer } from "../../../src/jetstream/consumer/consumer.ts";
import {
  backupOf,
  type ConsumerBackup,
} from "../../../src/jetstream/consumer/state/consumer-backup.ts";
import type { StateClock } from "../../../src/jetstream/consumer/state/consumer-state.ts";
import type { ConsumerReplica } from "../../../src/jetstream/replica/consumer-replica.ts";
import { stringOf, textDifference } from "./stream-difference.ts";

/** Deliveries within this many milliseconds are recorded with one timestamp. */
const grainMillis = 51;

/**
 * Describes the difference, or returns null if there is none. Positions up to `removedUpTo` count
 * as equal.
 */
export function consumerDifference(
  consumer: Consumer,
  replica: ConsumerReplica | undefined,
  clock: StateClock,
  removedUpTo = 0,
): string | null {
  if (replica === undefined) {
    return `consumer ${consumer.name} is missing`;
  }
  const all = Number.MAX_SAFE_INTEGER;
  const mine = consumer.backup(all);
  const its = backupOf(replica, clock, all);
  const { pending, redelivered, ackPending } = consumer.status();
  const isOnce = consumer.config.maxDeliver === 1;
  const found =
    textDifference("config", stringOf(consumer.config), stringOf(replica.config)) ??
    textDifference("state", stateOf(mine, removedUpTo), stateOf(its, removedUpTo)) ??
    textDifference(
      "numbers",
      stringOf([pending, redelivered, ackPending]),
      stringOf([
        replica.pending,
        isOnce ? 0 : replica.ledger.redelivered,
        replica.ledger.pending.size,
      ]),
    ) ??
    timeDifference(mine, its);
  return found && `consumer ${consumer.name}: ${found}`;
}

function stateOf(state: ConsumerBackup, removedUpTo: number): string {
  const { deliveredConsumer, floorConsumer } = state;
  const deliveredStream = Math.max(state.deliveredStream, removedUpTo);
  const floorStream = Math.max(state.floorStream, removedUpTo);
  const pending = state.pending.map((one) => `${one.sequence}/${one.consumerSequence}`);
  const again = [...state.redelivered].sort(([one], [other]) => one - other);
  return stringOf([
    [deliveredConsumer, deliveredStream, floorConsumer, floorStream],
    pending,
    again,
    state.backlogged?.dump().toHex(),
  ]);
}

function timeDifference(one: ConsumerBackup, other: ConsumerBackup): string | null {
  const at = one.pending.findIndex(({ timeMillis }, index) => {
    const its = other.pending[index]?.timeMillis ?? 0;
    return Math.abs(timeMillis - its) > grainMillis;
  });
  return at === -1
    ? null
    : `${one.pending[at]?.sequence} waits from ${one.pending[at]?.timeMillis}, ${other.pending[at]?.timeMillis}`;
}
