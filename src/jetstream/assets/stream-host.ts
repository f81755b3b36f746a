// Manages the lifecycle of one account's streams on this server: open, reconfigure, close and
// erase. Standalone servers and cluster replicas both go through it. It validates nothing, and
// keeps the subject index and the reservations in step with each stream's configuration.

import { atOnce, type Gradual } from "../../base/gradual.ts";
import { messageOf, ServerError } from "../../base/server-error.ts";
import type { ApiAccount, OnApiDone } from "../api/api-context.ts";
import { apiErrors } from "../api-error.ts";
import { durableConsumers } from "../backup/saved-consumer.ts";
import type { StopReason } from "../consumer/receive/pull-receiver.ts";
import type { AccountResources, StreamBudget } from "../resources.ts";
import type { MessageStore } from "../store/message-store.ts";
import { localBytesOf } from "../store/store-tier.ts";
import type { OnDone, Stores, StreamLocation, StreamStoreOptions } from "../store/stores.ts";
import type { CommitTarget, Committer } from "../stream/committer.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import {
  encodeStreamDescription,
  type StreamDescription,
} from "../stream/config/stream-config-json.ts";
import { reservedBytesOf, tierConfigOf } from "../stream/config/tier-config.ts";
import type { OpenIds } from "../stream/publish/removed-ids.ts";
import { type RecoveredStream, recoverStreamState } from "../stream/recovery.ts";
import { Stream } from "../stream/stream.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import type { AccountDeps } from "./account-deps.ts";
import { offlineStream } from "./account-offline.ts";
import { AccountStream } from "./account-stream.ts";
import { ConfigIndex } from "./config-index.ts";
import type { LeaderConsumers } from "./leader-consumers.ts";
import { rollupEvents } from "./rollup-events.ts";

export interface HostAccount
  extends Pick<ApiAccount, "name" | "accountClient" | "advisories" | "rejections"> {
  readonly resources: AccountResources;
}

/** What only a stream with a Raft group has. */
export interface ReplicaDeps {
  readonly makeCommitter: (target: CommitTarget) => Committer;
  readonly consumers: LeaderConsumers;
  readonly files: StreamLocation;
}

/** A stream's store and the state that was recovered from it, for `StreamHost.openPrepared`. */
export interface PreparedStream {
  /** Where the messages are. A replica of a memory stream may have them in files. */
  readonly storage: StreamConfig["storage"];
  readonly store: MessageStore;
  readonly recovered: RecoveredStream;
}

export class StreamHost {
  /**
   * The subjects and reservations that the streams claim. A stream that is being updated claims
   * those of both configurations.
   */
  readonly claims: ConfigIndex = new ConfigIndex();
  /** The names of the offline streams whose subjects are not in `claims`. */
  readonly unclaimed: Set<string> = new Set();
  /**
   * Each resolves when an erased stream is closed and the stores have begun to remove it. They must
   * stay open until then.
   */
  readonly erasing: Set<Promise<void>> = new Set();
  readonly #account: HostAccount;
  readonly #deps: AccountDeps;
  readonly #streams: Map<string, AccountStream> = new Map();

  constructor(account: HostAccount, deps: AccountDeps) {
    this.#account = account;
    this.#deps = deps;
  }

  get streams(): ReadonlyMap<string, AccountStream> {
    return this.#streams;
  }

  /** Creates and starts a stream without a Raft group. After a failure nothing is left of it. */
  create(description: StreamDescription, onDone: (local: AccountStream | null) => void): void {
    const { config } = description;
    const { stores, log } = this.#deps;
    const report = (reason: string): void =>
      log.warn(`Stream create failed for '${this.#account.name} > ${config.name}': ${reason}`);
    let local: AccountStream;
    try {
      local = this.open(description, openStore(stores, this.#account.name, config, true));
    } catch (failure) {
      report(messageOf(failure));
      onDone(null);
      return;
    }
    // It subscribes at once, for publishers that retry; acknowledgements wait until the
    // configuration is on disk.
    local.start();
    this.persist(description, (failure) => {
      if (failure === null) {
        onDone(local);
      } else {
        report(failure);
        this.erase(local, () => onDone(null));
      }
    });
  }

  /**
   * Opens a stream over its store; it takes no messages before `start()`. Throws if the store
   * cannot be read.
   */
  open(description: StreamDescription, store: MessageStore): AccountStream {
    return this.openPrepared(description, atOnce(this.#recover(description.config, store, null)));
  }

  /**
   * Does the part of opening a stored stream whose cost grows with its size. `replica` is the
   * directory of a replicated stream and the options of its store. Throws if the store cannot be
   * read.
   */
  *prepare(
    config: StreamConfig,
    replica: { readonly files: StreamLocation; readonly options: StreamStoreOptions } | null = null,
  ): Gradual<PreparedStream> {
    const { stores } = this.#deps;
    const files = replica?.files ?? this.#locationOf(config.name);
    const options = replica?.options ?? storeOptionsOf(config, false);
    const store = stores.openMessagesGradually
      ? yield* stores.openMessagesGradually(files, options)
      : stores.openMessages(files, options);
    return yield* this.#recover(config, store, replica?.files ?? null, options.storage);
  }

  /**
   * Opens a closed memory stream again, over the same store. Its duplicate window also has the IDs
   * of removed messages.
   */
  *reopen(former: Stream): Gradual<AccountStream> {
    const prepared = yield* this.#recover(former.config, former.store, null);
    const ids = {
      duplicates: former.ids.duplicates,
      gone: null,
      lastId: former.view.lastMessageId,
    };
    return this.openPrepared(former, { ...prepared, recovered: { ...prepared.recovered, ...ids } });
  }

  *#recover(
    config: StreamConfig,
    store: MessageStore,
    replicaFiles: StreamLocation | null,
    storage: StreamConfig["storage"] = config.storage,
  ): Gradual<PreparedStream> {
    const { failure } = store;
    if (failure !== null) {
      // A store whose recovery failed appears to be empty. Consumers, mirrors and replicas would
      // take that for the stream's state.
      void store.close();
      throw new ServerError("storage", failure);
    }
    const { stores, clock, timers, log } = this.#deps;
    const location = this.#locationOf(config.name);
    const openIds: OpenIds = (isWanted) =>
      stores.openIds(replicaFiles ?? location, storage, isWanted);
    const recovered = yield* recoverStreamState(
      { store, config, location, clock, timers, log, openIds },
      replicaFiles !== null,
    );
    return { store, recovered, storage };
  }

  /** Lists the stream; it takes no messages before `start()`. */
  openPrepared(
    { config, createdNanos }: StreamDescription,
    { store, recovered, storage }: PreparedStream,
    replica: ReplicaDeps | null = null,
  ): AccountStream {
    const deps = this.#deps;
    const { settings, stores } = deps;
    const { accountClient, advisories, resources } = this.#account;
    const location = this.#locationOf(config.name);
    const budget = resources.budgetFor(config.storage);
    budget.isResident = storage === "memory";
    budget.space = store.space ?? null;
    // The stream reports changes relative to this.
    budget.changed(store.state.messages, localBytesOf(store));
    const files = replica?.files ?? location;
    const stream = new Stream(
      {
        ...deps,
        location,
        config,
        createdNanos,
        store,
        accountClient,
        budget,
        events: {
          onConfigured: (current) => this.#claim(local, current),
          onFailed: (reason) => deps.onFailed({ ...location, consumer: "", reason }),
          onRejected: (cause) => this.#account.rejections.note(cause, config.name),
          ...rollupEvents(deps, location),
          onBatchAbandoned: (batch, reason) =>
            advisories.batchAbandoned(config.name, batch, reason),
          onUploading: () => ({
            archives: deps.archives,
            consumers: () => durableConsumers(local.consumers()),
          }),
        },
        settings: settings.stream,
        entries: deps.recorderOf({ ...location, name: config.name, config, createdNanos, store }),
        openOrigins: () => stores.openOrigins(files, storage),
        configOf: (name) => deps.configOf(location.account, name),
        ...(replica === null ? {} : { makeCommitter: replica.makeCommitter }),
      },
      recovered,
    );
    const local: AccountStream = this.#list(stream, stream, budget, replica?.consumers);
    this.#claim(local, config);
    return local;
  }

  /** Lists a stream that cannot be served. Its subjects stay free. */
  openOffline({ config, createdNanos }: StreamDescription, reason: string): AccountStream {
    const { name, accountClient, resources } = this.#account;
    const empty = this.#deps.stores.openMessages(this.#locationOf(config.name), {
      storage: "memory",
      compression: "none",
      firstSequence: 1,
      isAsync: false,
    });
    const access = offlineStream({
      account: name,
      accountClient,
      config,
      createdNanos,
      store: empty,
    });
    const local = this.#list(access, null, resources.budgetFor("memory"));
    local.takeOffline(reason);
    this.claims.set(config.name, { ...config, subjects: [] });
    this.unclaimed.add(config.name);
    return local;
  }

  #list(
    access: StreamAccess,
    stream: Stream | null,
    budget: StreamBudget,
    consumers?: LeaderConsumers,
  ): AccountStream {
    const { advisories, resources, rejections } = this.#account;
    const location = this.#locationOf(access.name);
    const deps = {
      accountDeps: this.#deps,
      location,
      advisories,
      resources,
      rejections,
      stream: access,
    };
    const local = new AccountStream(deps, stream, budget, consumers);
    this.#streams.set(access.name, local);
    return local;
  }

  /**
   * Writes the configuration of a file stream without a Raft group, which makes the stream survive
   * a restart.
   */
  persist(description: StreamDescription, onDone: OnDone): void {
    const { name, storage } = description.config;
    if (storage === "memory") {
      onDone(null);
    } else {
      this.#deps.stores.describeStream(
        this.#locationOf(name),
        encodeStreamDescription(description),
        onDone,
      );
    }
  }

  /**
   * Applies a validated configuration, on the stream's leader. Done when it is durable and its
   * limits are enforced.
   */
  reconfigure(local: AccountStream, config: StreamConfig, onDone: OnApiDone): void {
    const apply = (): void => {
      local.configure(config);
      local.whenConfigured((error) => {
        if (error === null) {
          this.#account.advisories.stream(local.name, "modify");
        }
        onDone(error);
      });
    };
    if (local.isReplicated) {
      // The Raft log makes it durable.
      apply();
      return;
    }
    // Until the new configuration is on disk, no other stream may take what either one needs.
    const { config: former, createdNanos } = local.access;
    const subjects = [...new Set([...former.subjects, ...config.subjects])];
    const { maxBytes, metadata } =
      reservedBytesOf(config) > reservedBytesOf(former) ? config : former;
    this.#claim(local, { ...former, subjects, maxBytes, metadata });
    this.persist({ config, createdNanos }, (failure) => {
      if (failure === null) {
        apply();
      } else {
        this.#claim(local, former);
        onDone(apiErrors.streamUpdate(failure));
      }
    });
  }

  /**
   * Replaces the metadata of an unreplicated stream that is offline or has failed. If it cannot be
   * stored, it lasts until a restart, so that a failed disk does not prevent the stream's deletion.
   */
  relabel(local: AccountStream, config: StreamConfig, onDone: () => void): void {
    const finish = (failure: string | null): void => {
      if (failure !== null) {
        this.#deps.log.warn(
          `JetStream stream '${this.#account.name} > ${local.name}' has its new metadata only until a restart: ${failure}`,
        );
      }
      local.relabel(config);
      this.#account.advisories.stream(local.name, "modify");
      onDone();
    };
    if (local.isSupported) {
      this.persist({ config, createdNanos: local.access.createdNanos }, finish);
    } else {
      finish("this release cannot rewrite its configuration");
    }
  }

  /** Frees the stream's name and subjects at once. */
  unlist(local: AccountStream): void {
    if (this.#streams.get(local.name) === local) {
      this.#streams.delete(local.name);
      this.claims.set(local.name, null);
      this.unclaimed.delete(local.name);
    }
  }

  /** Unlists the stream and closes its files, from which it can be recovered. */
  async close(local: AccountStream, reason: StopReason): Promise<void> {
    this.unlist(local);
    await local.close(reason);
    local.budget[Symbol.dispose]();
  }

  /**
   * Unlists the stream, deletes its consumers and removes its files. For `isDeleted`, see
   * `Stores.removeStream`.
   */
  erase(
    local: AccountStream,
    onDone: OnDone,
    isDeleted = false,
    files: StreamLocation = this.#locationOf(local.name),
  ): void {
    const release = async (): Promise<void> => {
      this.unlist(local);
      local.stream?.abandon();
      local.stream?.store.checkpoints?.skipFinal();
      await local.consumerSet.removeAll();
      await local.stream?.close();
      local.budget[Symbol.dispose]();
    };
    const erasing = release()
      .then(
        () => this.#deps.stores.removeStream(files, onDone, isDeleted),
        (failure: unknown) => onDone(messageOf(failure)),
      )
      .finally(() => this.erasing.delete(erasing));
    this.erasing.add(erasing);
  }

  /** Gives the stream the subjects and the reservation of this configuration. */
  #claim(local: AccountStream, config: StreamConfig): void {
    if (this.#streams.get(config.name) === local) {
      this.claims.set(config.name, config);
      local.budget.reserve(reservedBytesOf(config), tierConfigOf(config) !== null);
      local.budget.setReplicas(local.isReplicated ? config.replicas : 1);
    }
  }

  #locationOf(stream: string): StreamLocation {
    return { account: this.#account.name, stream };
  }
}

/**
 * Opens the message store of a stream as its configuration specifies. Throws if the store cannot be
 * opened. For `isNew`, see StreamStoreOptions.
 */
export function openStore(
  stores: Stores,
  account: string,
  config: StreamConfig,
  isNew = false,
): MessageStore {
  return stores.openMessages({ account, stream: config.name }, storeOptionsOf(config, isNew));
}

function storeOptionsOf(config: StreamConfig, isNew: boolean): StreamStoreOptions {
  return {
    storage: config.storage,
    compression: config.compression,
    firstSequence: Math.max(config.firstSequence, 1),
    isAsync: config.persistMode === "async",
    isNew,
  };
}
