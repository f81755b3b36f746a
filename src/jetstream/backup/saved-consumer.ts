// Converts a durable consumer to and from the form in which a tiered stream saves it in the bucket.

import type { ConsumerBackup, SavableConsumer } from "../consumer/state/consumer-backup.ts";
import { BucketError } from "../tier/archive/bucket-requests.ts";
import type { ConsumerReading, SavedConsumer } from "../tier/archive/consumer-files.ts";
import { BackupError } from "./backup-error.ts";
import { consumerRecordJson, readConsumerRecord } from "./consumer-record.ts";
import type { RestoredConsumer } from "./restored-messages.ts";

/** A consumer with this many unacknowledged or redelivered messages is saved at its ack floor. */
const maxSavedPending = 10_000;

export function durableConsumers(all: Iterable<SavableConsumer>): readonly ConsumerReading[] {
  return [...all]
    .filter(({ config, offlineReason }) => config.durable !== "" && offlineReason === "")
    .map((consumer) => (lastSequence) => savedForm(consumer, lastSequence));
}

/**
 * Omits the times of the deliveries, so a restored consumer delivers its unacknowledged messages
 * again at once.
 */
function savedForm(consumer: SavableConsumer, lastSequence: number): SavedConsumer {
  const { name, config, createdNanos } = consumer;
  const exact = consumer.backup(lastSequence, maxSavedPending);
  const isComplete = Math.max(exact.pending.length, exact.redelivered.size) < maxSavedPending;
  const state: ConsumerBackup = isComplete
    ? { ...exact, pending: exact.pending.map((one) => ({ ...one, timeMillis: 0 })) }
    : { ...exact, deliveredStream: exact.floorStream, pending: [], redelivered: new Map() };
  return { name, created: String(createdNanos), record: consumerRecordJson({ config, state }) };
}

/**
 * The stream reuses the sequences after `lastSequence`, so a position must not be beyond it. Throws
 * BucketError.
 */
export function restoredConsumer(
  { name, created, record }: SavedConsumer,
  lastSequence: number,
): RestoredConsumer {
  try {
    const { config, state } = readConsumerRecord(name, record);
    return {
      name,
      createdNanos: BigInt(created),
      config,
      state: {
        ...state,
        deliveredStream: Math.min(state.deliveredStream, lastSequence),
        floorStream: Math.min(state.floorStream, lastSequence),
      },
    };
  } catch (failure) {
    throw failure instanceof BackupError ? new BucketError("damaged", failure.message) : failure;
  }
}
