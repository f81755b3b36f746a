// Reads the configuration and state from which an earlier consumer continues: from its files after
// a restart, or from a backup.

import { accepted, type Result, refused } from "../../base/result.ts";
import type { ApiError } from "../api-error.ts";
import type { RestoredConsumer } from "../backup/restored-messages.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import { checkConsumerConfig } from "../consumer/config/consumer-config-check.ts";
import {
  type ConsumerDescription,
  decodeConsumerDescription,
} from "../consumer/config/consumer-config-json.ts";
import {
  type ConsumerLimits,
  withConsumerDefaults,
  withinLimits,
  withStreamReplicas,
} from "../consumer/config/consumer-defaults.ts";
import { keyOrderOf } from "../consumer/config/key-order-config.ts";
import { snapshotOfBackup, withConfiguredStart } from "../consumer/state/consumer-backup.ts";
import type { StreamLocation } from "../store/stores.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import type { ConsumerAdmission } from "./consumer-admission.ts";
import type { ConsumerStorage, ConsumerStorageDeps } from "./consumer-storage.ts";
import type { KeyedQueue } from "./keyed-queue.ts";

/** Yields the configurations that are stored in `files`, and logs those that cannot be read. */
export function* storedConfigurations(
  { accountDeps, location }: ConsumerStorageDeps,
  files: StreamLocation,
): Generator<ConsumerDescription> {
  for (const { name, description } of accountDeps.stores.findConsumers?.(files) ?? []) {
    const found = description && decodeConsumerDescription(description);
    if (found?.ok) {
      yield { ...found.value, name };
    } else {
      accountDeps.log.warn(
        `Consumer '${location.account} > ${location.stream} > ${name}' was not recreated: its stored configuration cannot be read`,
      );
    }
  }
}

/**
 * Returns the state of a consumer with memory storage and removes its files, except for a
 * configuration that it keeps. It has a state on disk only because its stream was scaled down to
 * one replica, which passes all consumers on through the disk.
 */
export function takeMemoryState(
  { accountDeps, location }: ConsumerStorageDeps,
  storage: ConsumerStorage,
  changes: KeyedQueue,
  isOpen: () => boolean,
  description: ConsumerDescription,
): Uint8Array | null {
  const { name, config } = description;
  const journal = accountDeps.stores.openConsumer(location, name);
  const snapshot = journal.takeRecovered()?.snapshot ?? null;
  changes.run(name, (done) => {
    const describe = (): void =>
      isOpen() ? storage.persist(description, config, () => done()) : done();
    const isOnlyDescribed = snapshot === null && storage.describedIn(config) !== null;
    const remove = (): void =>
      isOpen() && !isOnlyDescribed
        ? accountDeps.stores.removeConsumer(location, name, describe)
        : done();
    journal.close().then(remove, remove);
  });
  return snapshot;
}

export interface RestoredConfig {
  readonly config: ConsumerConfig;
  /** Whether a value was lowered to stay within the limits of the server and the account. */
  readonly isLowered: boolean;
}

/**
 * Validates the configuration of a consumer in a backup. The consumer may be older than the
 * stream's subjects and limits, so it is not checked against those.
 */
export function restoredConfig(
  { config: wanted, state }: RestoredConsumer,
  restoredStream: StreamConfig,
  limits: ConsumerLimits,
  admission: ConsumerAdmission,
): Result<RestoredConfig, ApiError> {
  const consumerLimits = { inactiveThresholdNanos: 0n, maxAckPending: 0 };
  const stream = { ...restoredStream, subjects: [], consumerLimits };
  const allowed = withinLimits(wanted, limits);
  const filled = withConsumerDefaults(withStreamReplicas(allowed, stream), stream, limits, false);
  if (!filled.ok) {
    return filled;
  }
  const config = filled.value;
  const refusal =
    checkConsumerConfig(config, stream, limits) ??
    admission.refusalOfRestored(config, stream, state);
  return refusal === null ? accepted({ config, isLowered: allowed !== wanted }) : refused(refusal);
}

/** Converts the state in a backup. `config` is the result of `restoredConfig`. */
export function restoredSnapshot(
  { accountDeps: { clock }, stream }: ConsumerStorageDeps,
  { config: wanted, state }: RestoredConsumer,
  config: ConsumerConfig,
): Uint8Array {
  const { store } = stream;
  const blocksOnFailure = keyOrderOf(config)?.blocksOnFailure === true;
  // A consumer that is no longer fair may still have a backlog.
  const order = config.ackPolicy === "explicit" ? { blocksOnFailure, store } : null;
  // The consumer may have been saved after the last restored message, and must skip no new one.
  const resume = Math.min(state.resume ?? 0, store.state.lastSequence);
  return snapshotOfBackup(
    withConfiguredStart({ ...state, resume }, wanted),
    clock.wallMillis(),
    order,
  );
}
