// The lifecycle of one account's streams on this server: open, reconfigure, close and erase. Standalone servers and cluster
// replicas both go through it. It validates nothing, and keeps the subject index and the reservations in step with each stream's
// configuration.

import { messageOf } from "../../base/server-error.ts";
import type { AccountClient } from "../account-client.ts";
import type { Advisories } from "../advisories.ts";
import type { OnApiDone } from "../api/api-context.ts";
import { apiErrors } from "../api-error.ts";
import type { StopReason } from "../consumer/receive/pull-receiver.ts";
import type { MessageStore } from "../store/message-store.ts";
import type { OnDone, StreamPlace } from "../store/stores.ts";
import type { CommitTarget, Committer } from "../stream/committer.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import {
  encodeStreamDescription,
  type StreamDescription,
} from "../stream/config/stream-config-json.ts";
import { Stream } from "../stream/stream.ts";
import type { AccountResources } from "../tenancy.ts";
import type { AccountDeps } from "./account-deps.ts";
import { OfflineStream } from "./account-offline.ts";
import { openStore } from "./account-stores.ts";
import { AccountStream } from "./account-stream.ts";
import type { LedConsumers } from "./led-consumers.ts";
import { TakenSubjects } from "./taken-subjects.ts";

export interface HostAccount {
  readonly name: string;
  readonly accountClient: AccountClient;
  readonly advisories: Advisories;
  readonly resources: AccountResources;
}

/** What only a stream with a Raft group has. */
export interface ReplicaParts {
  readonly makeCommitter: (target: CommitTarget) => Committer;
  readonly consumers: LedConsumers;
  readonly files: StreamPlace;
}

export class StreamHost {
  readonly subjects: TakenSubjects = new TakenSubjects();
  readonly #account: HostAccount;
  readonly #deps: AccountDeps;
  readonly #streams: Map<string, AccountStream> = new Map();
  /** New configurations that are being written to disk. */
  readonly #updates: Set<StreamConfig> = new Set();

  constructor(account: HostAccount, deps: AccountDeps) {
    this.#account = account;
    this.#deps = deps;
  }

  get streams(): ReadonlyMap<string, AccountStream> {
    return this.#streams;
  }

  /** A stream that is being updated appears with both configurations. */
  get configs(): readonly StreamConfig[] {
    return [...this.#streams.values().map(({ access }) => access.config), ...this.#updates];
  }

  /** Creates and starts a stream without a Raft group. After a failure nothing is left of it. */
  create(description: StreamDescription, onDone: (hosted: AccountStream | null) => void): void {
    const { config } = description;
    const { stores, log } = this.#deps;
    const report = (reason: string): void =>
      log.warn(`Stream create failed for '${this.#account.name} > ${config.name}': ${reason}`);
    let hosted: AccountStream;
    try {
      hosted = this.open(description, openStore(stores, this.#account.name, config, true));
    } catch (failure) {
      report(messageOf(failure));
      onDone(null);
      return;
    }
    // It subscribes at once, for publishers that retry; acknowledgements wait until the configuration is on disk.
    hosted.start();
    this.persist(description, (failure) => {
      if (failure === null) {
        onDone(hosted);
      } else {
        report(failure);
        this.erase(hosted, () => onDone(null));
      }
    });
  }

  /** Opens a stream over its store; it takes no messages before `start()`. Throws if the store cannot be read. */
  open(
    { config, createdNanos }: StreamDescription,
    store: MessageStore = openStore(this.#deps.stores, this.#account.name, config),
    replica: ReplicaParts | null = null,
  ): AccountStream {
    const deps = this.#deps;
    const { clock, timers, longWork, random, log, settings, stores } = deps;
    const { accountClient, advisories, resources } = this.#account;
    const place = this.#placeOf(config.name);
    const budget = resources.budgetFor(config.storage);
    // The stream reports changes relative to this.
    budget.changed(store.state.messages, store.state.bytes);
    const stream = new Stream({
      place,
      config,
      createdNanos,
      store,
      accountClient,
      budget,
      clock,
      timers,
      longWork,
      random,
      log,
      events: {
        onConfigured: (current) => this.#claim(hosted, current),
        onFailed: (reason) => deps.onFailed({ ...place, consumer: "", reason }),
        onBatchAbandoned: (batch, reason) => advisories.batchAbandoned(config.name, batch, reason),
      },
      settings: settings.stream,
      entries: deps.recorderOf({ ...place, name: config.name, config, createdNanos, store }),
      openIds: (isWanted) =>
        stores.openIds(
          replica?.files ?? place,
          replica === null ? config.storage : "file",
          isWanted,
        ),
      makeFeatures: (core) =>
        replica === null
          ? deps.features.make(core)
          : deps.features.make(core, () => stores.openOrigins(replica.files, "file")),
      ...(replica === null ? {} : { makeCommitter: replica.makeCommitter }),
    });
    const consumerDeps = { accountDeps: deps, place, advisories, resources };
    const hosted: AccountStream = new AccountStream(
      stream,
      stream,
      budget,
      consumerDeps,
      "",
      replica?.consumers,
    );
    this.#streams.set(config.name, hosted);
    this.#claim(hosted, config);
    return hosted;
  }

  /** Lists a stream that cannot be served. Its subjects stay free. */
  openOffline({ config, createdNanos }: StreamDescription, reason: string): AccountStream {
    const { accountClient, advisories, resources } = this.#account;
    const place = this.#placeOf(config.name);
    const options = {
      storage: "memory",
      compression: "none",
      firstSequence: 1,
      isAsync: false,
    } as const;
    const empty = this.#deps.stores.openMessages(place, options);
    const access = new OfflineStream(accountClient, config, createdNanos, empty);
    const consumerDeps = { accountDeps: this.#deps, place, advisories, resources };
    const hosted = new AccountStream(
      access,
      null,
      resources.budgetFor("memory"),
      consumerDeps,
      reason,
    );
    this.#streams.set(config.name, hosted);
    return hosted;
  }

  /** Writes the configuration of a file stream without a Raft group, which makes the stream survive a restart. */
  persist(description: StreamDescription, onDone: OnDone): void {
    const { name, storage } = description.config;
    if (storage === "memory") {
      onDone(null);
    } else {
      this.#deps.stores.describeStream(
        this.#placeOf(name),
        encodeStreamDescription(description),
        onDone,
      );
    }
  }

  /** Applies a validated configuration, on the stream's leader. Done when it is durable and its limits are enforced. */
  reconfigure(hosted: AccountStream, config: StreamConfig, onDone: OnApiDone): void {
    const apply = (): void => {
      hosted.configure(config);
      hosted.whenConfigured((error) => {
        if (error === null) {
          this.#account.advisories.stream(hosted.name, "modify");
        }
        onDone(error);
      });
    };
    if (hosted.isReplicated) {
      // The Raft log makes it durable.
      apply();
      return;
    }
    // Until the new configuration is on disk, no other stream may take what either one needs.
    const { config: former, createdNanos } = hosted.access;
    const subjects = [...new Set([...former.subjects, ...config.subjects])];
    this.#claim(hosted, {
      ...former,
      subjects,
      maxBytes: Math.max(former.maxBytes, config.maxBytes),
    });
    this.#updates.add(config);
    this.persist({ config, createdNanos }, (failure) => {
      this.#updates.delete(config);
      if (failure === null) {
        apply();
      } else {
        this.#claim(hosted, former);
        onDone(apiErrors.streamUpdate(failure));
      }
    });
  }

  /** Frees the stream's name and subjects at once. */
  unlist(hosted: AccountStream): void {
    if (this.#streams.get(hosted.name) === hosted) {
      this.#streams.delete(hosted.name);
      this.subjects.take(hosted, []);
    }
  }

  /** Unlists the stream and closes its files, from which it can be recovered. */
  async close(hosted: AccountStream, reason: StopReason): Promise<void> {
    this.unlist(hosted);
    await hosted.close(reason);
    hosted.budget[Symbol.dispose]();
  }

  /** Unlists the stream, deletes its consumers and removes its files. */
  erase(
    hosted: AccountStream,
    onDone: OnDone,
    files: StreamPlace = this.#placeOf(hosted.name),
  ): void {
    const release = async (): Promise<void> => {
      this.unlist(hosted);
      hosted.stream?.abandon();
      await hosted.hosted.removeAll();
      await hosted.stream?.close();
      hosted.budget[Symbol.dispose]();
    };
    release().then(
      () => this.#deps.stores.removeStream(files, onDone),
      (failure: unknown) => onDone(messageOf(failure)),
    );
  }

  /** Gives the stream the subjects and the reservation of this configuration. */
  #claim(hosted: AccountStream, config: StreamConfig): void {
    if (this.#streams.get(config.name) === hosted) {
      this.subjects.take(hosted, config.subjects);
      hosted.budget.reserve(config.maxBytes);
      hosted.budget.replicas = hosted.isReplicated ? config.replicas : 1;
    }
  }

  #placeOf(stream: string): StreamPlace {
    return { account: this.#account.name, stream };
  }
}
