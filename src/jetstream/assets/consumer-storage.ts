// Decides where the consumers of one stream store their configuration and state: in the stream's
// Raft log, in files or only in memory. It writes and removes those files.

import { ServerError } from "../../base/server-error.ts";
import type { OnApiDone } from "../api/api-context.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import {
  type ConsumerDescription,
  encodeConsumerDescription,
} from "../consumer/config/consumer-config-json.ts";
import {
  acceptsLag,
  type ConsumerLog,
  LazyLogConsumerStore,
  LogConsumerStore,
  noConsumerStore,
  type OpenConsumerStore,
  restoredInMemory,
} from "../consumer/state/consumer-store.ts";
import { JournalConsumerStore } from "../consumer/state/journal-consumer-store.ts";
import type { StreamLocation } from "../store/stores.ts";
import { readModeOf } from "../stream/config/read-config.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { AccountDeps } from "./account-deps.ts";

export interface ConsumerStorageDeps {
  readonly accountDeps: AccountDeps;
  readonly location: StreamLocation;
  readonly stream: StreamAccess;
  /**
   * Set for a replicated stream. Its Raft log then stores the consumers, which have no separate
   * files.
   */
  readonly log?: ConsumerLog;
}

export class ConsumerStorage {
  /** Where a memory stream keeps the configurations of its consumers, if it does. */
  memoryStreamFiles: StreamLocation | null = null;
  readonly #deps: ConsumerStorageDeps;
  /** The consumers that were created here and never had a file, so a deletion needs no disk. */
  readonly #withoutFiles: Set<string> = new Set();

  constructor(deps: ConsumerStorageDeps) {
    this.#deps = deps;
  }

  storeOf(name: string, config: ConsumerConfig, snapshot: Uint8Array | null): OpenConsumerStore {
    const { accountDeps, location, log, stream } = this.#deps;
    if (log !== undefined && acceptsLag(config) && stream.config.retention === "limits") {
      // Flow control requires heartbeats, by which the client notices a lost consumer.
      const mayBeLost = config.memoryStorage || config.flowControl;
      // Without a commit, only the lease confirms the start position, and linearizable reads trust
      // no clock.
      const postponesCreation =
        mayBeLost && snapshot === null && readModeOf(stream.config) !== "linearizable";
      const mayLag = (): boolean => stream.config.retention === "limits";
      return (consumer) =>
        new LazyLogConsumerStore(log, snapshot, consumer, { postponesCreation, mayLag });
    }
    if (log !== undefined) {
      return (consumer) => new LogConsumerStore(log, snapshot, consumer);
    }
    if (config.direct) {
      return () => noConsumerStore;
    }
    if (!this.#isOnDisk(config)) {
      return (consumer, isAdopted) => {
        if (!isAdopted) {
          this.#withoutFiles.add(name);
        }
        return snapshot === null ? noConsumerStore : restoredInMemory(consumer, snapshot);
      };
    }
    this.#withoutFiles.delete(name);
    const journal = accountDeps.stores.openConsumer(location, name);
    if (snapshot !== null) {
      journal.replace(snapshot);
    }
    if (journal.failure !== null) {
      // Without its stored state, the consumer would deliver everything again.
      throw new ServerError("storage", journal.failure);
    }
    return (consumer) => new JournalConsumerStore(journal, consumer, snapshot);
  }

  persist(
    { name, createdNanos }: ConsumerDescription,
    config: ConsumerConfig,
    onDone: OnApiDone,
  ): void {
    const location = this.describedIn(config);
    if (location === null) {
      onDone(null);
      return;
    }
    this.#withoutFiles.delete(name);
    const { accountDeps } = this.#deps;
    const description = encodeConsumerDescription({ name, config, createdNanos });
    accountDeps.stores.describeConsumer(location, name, description, (failure) =>
      onDone(this.storeError(name, failure)),
    );
  }

  /** Call this once the consumer has ended. */
  remove(name: string, config: ConsumerConfig, onDone: OnApiDone): void {
    const { accountDeps, location, log } = this.#deps;
    if (log !== undefined) {
      log.whenCommitted(() => onDone(null));
    } else if (this.#withoutFiles.delete(name) || config.direct) {
      onDone(null);
    } else {
      const files = this.memoryStreamFiles;
      const onRemoved = (failure: string | null): void =>
        onDone(failure === null ? null : apiErrors.consumerStoreFailed(failure));
      accountDeps.stores.removeConsumer(location, name, (failure) =>
        files === null
          ? onRemoved(failure)
          : accountDeps.stores.removeConsumer(files, name, onRemoved),
      );
    }
  }

  /** The reason is only logged, because it names files. */
  storeError(name: string, reason: string | null): ApiError | null {
    if (reason === null) {
      return null;
    }
    const { accountDeps, location } = this.#deps;
    const where = `'${location.account} > ${location.stream} > ${name}'`;
    accountDeps.log.warn(`Consumer create failed for ${where}: ${reason}`);
    return apiErrors.consumerCreate("error creating store for consumer");
  }

  /**
   * Where the consumer's configuration is stored, if anywhere. In a cluster it outlives a state
   * that is in memory, except for ordered consumers: their clients recreate them, and a watch
   * should not wait for a sync.
   */
  describedIn(config: ConsumerConfig): StreamLocation | null {
    const { accountDeps, location, log, stream } = this.#deps;
    if (config.direct || log !== undefined) {
      return null;
    }
    if (this.#isOnDisk(config)) {
      return location;
    }
    if (isOrdered(config) || accountDeps.assignments() === null) {
      return null;
    }
    return stream.config.storage === "file" ? location : this.memoryStreamFiles;
  }

  /** Whether a restart loses the consumer. */
  isVolatile(config: ConsumerConfig): boolean {
    return this.#deps.log === undefined && this.describedIn(config) === null;
  }

  #isOnDisk(config: ConsumerConfig): boolean {
    const isUnreplicated = this.#deps.log === undefined;
    return isUnreplicated && this.#deps.stream.config.storage === "file" && !config.memoryStorage;
  }
}

/** Whether these are the settings that client libraries give to ordered consumers and watches. */
function isOrdered(config: ConsumerConfig): boolean {
  const { durable, ackPolicy, replicas, maxDeliver, deliverSubject, flowControl } = config;
  return (
    durable === "" &&
    ackPolicy === "none" &&
    (replicas === 1 || maxDeliver === 1) &&
    (deliverSubject === "" || flowControl)
  );
}
