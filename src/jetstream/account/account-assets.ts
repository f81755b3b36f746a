// The streams of one account: made, changed and removed by request, within the account's limits, each subject by one
// stream at most. What is promised is on disk before it is answered.

import { accepted, type Result, refused } from "../../base/result.ts";
import type { AccountClient } from "../account-client.ts";
import { Advisories } from "../advisories.ts";
import type {
  AccountBytes,
  AccountUsage,
  AccountUsageLimits,
  ApiAccount,
  ApiConsumer,
  ApiStream,
  ConsumerAction,
  OnApiDone,
  OnConsumer,
  OnStream,
} from "../api/api-context.ts";
import { ApiCounts } from "../api/api-counts.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import type { StopReason } from "../consumer/receive/pull-receiver.ts";
import type { MessageStore } from "../store/message-store.ts";
import type { Storage, StreamConfig } from "../stream/config/stream-config.ts";
import { encodeStreamDescription } from "../stream/config/stream-config-json.ts";
import { AccountResources, noAccountLimits } from "../tenancy.ts";
import type { Tenant } from "../tenant.ts";
import {
  changesConsumerLimits,
  consumerLimitError,
  type ValidationScope,
  validateCreate,
  validateUpdate,
} from "./account-checks.ts";
import type { AccountDeps } from "./account-deps.ts";
import { OfflineStream } from "./account-offline.ts";
import { AccountRestores, type OnRestore } from "./account-restores.ts";
import { openStore, reasonOf } from "./account-stores.ts";
import { AccountStream } from "./account-stream.ts";
import { KeyedQueue } from "./keyed-queue.ts";
import { makeStream, type ReplicaParts } from "./make-stream.ts";
import { TakenSubjects } from "./taken-subjects.ts";

/** Null is done, else why not. */
type OnText = (failure: string | null) => void;

export class AccountAssets implements ApiAccount {
  readonly name: string;
  readonly accountClient: AccountClient;
  readonly isSystem: boolean;
  readonly counts: ApiCounts = new ApiCounts();
  readonly resources: AccountResources;
  readonly advisories: Advisories;
  readonly #deps: AccountDeps;
  readonly #streams: Map<string, AccountStream> = new Map();
  readonly #subjects: TakenSubjects = new TakenSubjects();
  readonly #changes: KeyedQueue = new KeyedQueue();
  /** New configurations that are being written. */
  readonly #updates: Set<StreamConfig> = new Set();
  readonly #restores: AccountRestores;
  #isEnabled: boolean;
  #isClosed = false;

  constructor(accountDeps: AccountDeps, tenant: Tenant) {
    const { name, isSystem, accountClient, limits } = tenant;
    this.name = name;
    this.accountClient = accountClient;
    this.isSystem = isSystem;
    this.#deps = accountDeps;
    this.#isEnabled = limits !== null;
    this.resources = new AccountResources(accountDeps.resources, limits ?? noAccountLimits);
    const { clock } = accountDeps;
    const { domain } = accountDeps.settings;
    const newId = (): string => accountDeps.newId();
    this.advisories = new Advisories({ accountClient, clock, domain, newId });
    this.#restores = new AccountRestores(name, accountDeps, this.resources, this.advisories);
  }

  get isEnabled(): boolean {
    return this.#isEnabled;
  }

  get isIdle(): boolean {
    return this.#changes.isIdle;
  }

  stream(name: string): AccountStream | null {
    return this.#streams.get(name) ?? null;
  }

  streams(): Iterable<AccountStream> {
    return this.#streams.values();
  }

  streamOn(subject: string): AccountStream | null {
    return this.#subjects.ownerOf(subject);
  }

  get streamCount(): number {
    return this.#streams.size;
  }

  // --- what it takes

  usage(): AccountUsage {
    const counts = this.#streams.values().map(({ consumerCount }) => consumerCount);
    return {
      ...this.bytesUsed(),
      reservedMemory: this.#reserved("memory"),
      reservedStorage: this.#reserved("file"),
      streams: this.#streams.size,
      consumers: counts.reduce((sum, count) => sum + count, 0),
    };
  }

  bytesUsed(): AccountBytes {
    const { used, granted } = this.resources;
    return { memory: used.memory, storage: used.file, limits: granted };
  }

  #reserved(storage: Storage): number {
    let bytes = 0;
    for (const { access } of this.#streams.values()) {
      const { config } = access;
      if (config.storage === storage) {
        bytes += Math.max(config.maxBytes, 0);
      }
    }
    return bytes;
  }

  // --- streams by request

  createStream(wanted: StreamConfig, isPedantic: boolean, onDone: OnStream): void {
    this.#changes.run(wanted.name, (leave) => {
      this.#create(wanted, isPedantic, (failure, stream) => {
        leave();
        onDone(failure, stream);
      });
    });
  }

  updateStream(wanted: StreamConfig, isPedantic: boolean, onDone: OnStream): void {
    const { name } = wanted;
    this.#changes.run(name, (leave) => {
      this.#update(name, wanted, isPedantic, (failure, updated) => {
        leave();
        onDone(failure, updated);
      });
    });
  }

  restoreStream(wanted: StreamConfig, onReady: OnRestore): void {
    this.#restore(wanted.name, () => this.#checkedNew(wanted, false), 1, onReady);
  }

  /** Restores the first replica of a stream that the meta leader has validated. */
  restoreReplica(config: StreamConfig, onReady: OnRestore): void {
    const first = (): Result<StreamConfig, ApiError> =>
      accepted({ ...config, replicas: 1, placement: null });
    this.#restore(config.name, first, config.replicas, onReady);
  }

  #restore(
    name: string,
    validate: () => Result<StreamConfig, ApiError>,
    tierReplicas: number,
    onReady: OnRestore,
  ): void {
    this.#changes.run(name, (leave) => {
      const checked = this.#streams.has(name)
        ? refused(apiErrors.streamNameExistRestoreFailed)
        : validate();
      if (!checked.ok) {
        leave();
        onReady({ kind: "refused", error: checked.refusal });
        return;
      }
      const config = checked.value;
      const hooks = {
        isFree: () => !this.#isClosed && !this.#subjects.collides(config.subjects),
        host: (createdNanos: bigint, store: MessageStore) => this.host(config, createdNanos, store),
        describe: (hosted: AccountStream, onDone: OnText) => this.#describe(hosted, config, onDone),
        drop: (hosted: AccountStream, onDone: () => void) => this.#drop(hosted, onDone),
        tierReplicas,
        onEnd: leave,
      };
      this.#restores.begin(config, hooks, onReady);
    });
  }

  deleteStream(name: string, onDone: OnApiDone): void {
    this.#changes.run(name, (leave) => {
      this.#delete(name, (failure) => {
        leave();
        onDone(failure);
      });
    });
  }

  #create(wanted: StreamConfig, isPedantic: boolean, onDone: OnStream): void {
    const former = this.#streams.get(wanted.name);
    const checked = this.#checkedNew(wanted, isPedantic);
    if (!checked.ok) {
      onDone(checked.refusal, null);
      return;
    }
    const config = checked.value;
    if (former !== undefined) {
      onDone(null, former);
      return;
    }
    let hosted: AccountStream;
    try {
      const { stores, clock } = this.#deps;
      hosted = this.host(config, clock.wallNanos(), openStore(stores, this.name, config, true));
    } catch (failure) {
      onDone(this.#storeFault(config.name, reasonOf(failure)), null);
      return;
    }
    // It listens at once, for publishers that try again until it does; what it takes waits for its description.
    hosted.start();
    this.#describe(hosted, config, (failure) => {
      if (failure !== null) {
        this.#drop(hosted, () => undefined);
        onDone(this.#storeFault(config.name, failure), null);
        return;
      }
      this.advisories.stream(config.name, "create");
      onDone(null, hosted);
    });
  }

  #update(name: string, wanted: StreamConfig, isPedantic: boolean, onDone: OnStream): void {
    const hosted = this.#streams.get(name);
    const stream = hosted?.stream ?? null;
    if (hosted === undefined) {
      onDone(apiErrors.streamNotFound, null);
      return;
    }
    if (stream === null || hosted.offlineReason !== "") {
      onDone(apiErrors.streamOfflineReason(hosted.offlineReason), null);
      return;
    }
    const former = stream.config;
    const consumerError = changesConsumerLimits(former, wanted)
      ? consumerLimitError(hosted.hosted.all, wanted.consumerLimits)
      : null;
    const checked = validateUpdate(this.validationScope, former, wanted, isPedantic, consumerError);
    if (!checked.ok) {
      onDone(checked.refusal, null);
      return;
    }
    this.reconfigure(hosted, checked.value, (failure) =>
      onDone(failure, failure === null ? hosted : null),
    );
  }

  /** What was checked. Done when it is written down, and limits are kept. */
  reconfigure(hosted: AccountStream, config: StreamConfig, onDone: OnApiDone): void {
    const { config: former } = hosted.access;
    // Both hold until the new one is durable: nobody else may have what either needs.
    this.#subjects.take(hosted, [...new Set([...former.subjects, ...config.subjects])]);
    hosted.budget.reserve(Math.max(former.maxBytes, config.maxBytes));
    this.#updates.add(config);
    this.#describe(hosted, config, (failure) => {
      this.#updates.delete(config);
      if (failure !== null) {
        this.#claim(hosted, former);
        onDone(apiErrors.streamUpdate(failure));
        return;
      }
      hosted.configure(config);
      hosted.whenConfigured((error) => {
        this.advisories.stream(hosted.name, "modify");
        onDone(error);
      });
    });
  }

  /** The reason is for the log: it names files. */
  #storeFault(name: string, reason: string): ApiError {
    this.#deps.log.warn(`Stream create failed for '${this.name} > ${name}': ${reason}`);
    return apiErrors.streamCreate("error creating store for stream");
  }

  #delete(name: string, onDone: OnApiDone): void {
    const hosted = this.#streams.get(name);
    if (hosted === undefined) {
      onDone(apiErrors.streamNotFound);
      return;
    }
    this.#drop(hosted, (failure) => {
      if (failure === null) {
        this.advisories.stream(name, "delete");
      }
      onDone(failure);
    });
  }

  /** It is not there any more from now on; its files go when it has let them go. */
  #drop(hosted: AccountStream, onDone: OnApiDone): void {
    this.release(hosted).then(
      () => {
        const place = { account: this.name, stream: hosted.name };
        this.#deps.stores.removeStream(place, (failure) =>
          onDone(failure === null ? null : apiErrors.streamDelete(failure)),
        );
      },
      (failure: unknown) => onDone(apiErrors.streamDelete(reasonOf(failure))),
    );
  }

  /** It is not there any more from now on. Nothing uses its files when it resolves. */
  async release(hosted: AccountStream): Promise<void> {
    this.forget(hosted);
    hosted.stream?.abandon();
    await hosted.hosted.removeAll();
    await hosted.stream?.close();
    hosted.budget[Symbol.dispose]();
  }

  /** The same, but all of it is to be found again in its files. */
  async detach(hosted: AccountStream, reason: StopReason): Promise<void> {
    this.forget(hosted);
    await hosted.close(reason);
    hosted.budget[Symbol.dispose]();
  }

  // --- consumers by request

  createConsumer(
    stream: ApiStream,
    config: ConsumerConfig,
    action: ConsumerAction,
    isPedantic: boolean,
    onDone: OnConsumer,
  ): void {
    const hosted = this.#streams.get(stream.access.name);
    if (hosted === undefined) {
      onDone(apiErrors.streamNotFound, null);
    } else if (hosted.offlineReason !== "") {
      onDone(apiErrors.streamOfflineReason(hosted.offlineReason), null);
    } else {
      hosted.hosted.create(config, action, isPedantic, onDone);
    }
  }

  pauseConsumer(
    stream: ApiStream,
    consumer: ApiConsumer,
    config: ConsumerConfig,
    onDone: OnApiDone,
  ): void {
    const hosted = this.#streams.get(stream.access.name);
    if (hosted === undefined) {
      onDone(apiErrors.streamNotFound);
    } else {
      hosted.hosted.reconfigure(consumer.name, config, onDone);
    }
  }

  deleteConsumer(stream: ApiStream, consumer: ApiConsumer, onDone: OnApiDone): void {
    const hosted = this.#streams.get(stream.access.name);
    if (hosted === undefined) {
      onDone(apiErrors.streamNotFound);
    } else {
      hosted.hosted.remove(consumer.name, "asked", onDone);
    }
  }

  // --- hosting

  /** Opens its store and puts it among the account's streams; it takes nothing before start(). */
  host(
    config: StreamConfig,
    createdNanos: bigint,
    store: MessageStore = openStore(this.#deps.stores, this.name, config),
    replica: ReplicaParts | null = null,
  ): AccountStream {
    const budget = this.resources.budgetFor(config.storage);
    // What a stream tells of later are changes to this.
    budget.changed(store.state.messages, store.state.bytes);
    const onConfigured = (current: StreamConfig): void => this.#claim(hosted, current);
    const stream = makeStream(this, this.#deps, {
      config,
      createdNanos,
      store,
      budget,
      replica,
      onConfigured,
    });
    const parts = this.#partsOf(config.name);
    const hosted: AccountStream = new AccountStream(
      stream,
      stream,
      budget,
      parts,
      "",
      replica?.consumers,
    );
    this.#streams.set(config.name, hosted);
    this.#claim(hosted, config);
    return hosted;
  }

  /** One that cannot be served, and why. Its subjects are free, as nobody hears them. */
  hostOffline(config: StreamConfig, createdNanos: bigint, reason: string): AccountStream {
    const place = { account: this.name, stream: config.name };
    const empty = this.#deps.stores.openMessages(place, {
      storage: "memory",
      compression: "none",
      firstSequence: 1,
      isAsync: false,
    });
    const access = new OfflineStream(this.accountClient, config, createdNanos, empty);
    const budget = this.resources.budgetFor("memory");
    const parts = this.#partsOf(config.name);
    const hosted = new AccountStream(access, null, budget, parts, reason);
    this.#streams.set(config.name, hosted);
    return hosted;
  }

  // --- life

  /** Limits that a reload changed; null switches off: what is there stays on disk. */
  async configure(limits: AccountUsageLimits | null): Promise<void> {
    this.#isEnabled = limits !== null;
    this.resources.granted = limits ?? noAccountLimits;
    if (limits === null) {
      // Other servers may count on the replicas that are here.
      await this.#closeStreams((hosted) => !hosted.isReplicated);
    }
  }

  /** The server stops, or the account is no more. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#closeStreams(() => true);
  }

  async #closeStreams(isMeant: (hosted: AccountStream) => boolean): Promise<void> {
    const all = [...this.#streams.values()].filter(isMeant);
    const closing = all.map((hosted) => this.detach(hosted, "shutdown"));
    await Promise.all([this.#restores.close(), ...closing]);
  }

  // --- checks

  #checkedNew(wanted: StreamConfig, isPedantic: boolean): Result<StreamConfig, ApiError> {
    return this.#isEnabled && !this.#isClosed
      ? validateCreate(this.validationScope, wanted, isPedantic)
      : refused(apiErrors.notEnabledForAccount);
  }

  /** The streams on this server. */
  get validationScope(): ValidationScope {
    return {
      resources: this.resources,
      isClustered: false,
      duplicateWindowLimitNanos: this.#deps.settings.duplicateWindowNanos,
      configOf: (stream) => this.stream(stream)?.access.config ?? null,
      configs: () => [
        ...this.#streams.values().map(({ access }) => access.config),
        ...this.#updates,
      ],
      overlaps: ({ name, subjects }) => this.#subjects.collides(subjects, this.stream(name)),
    };
  }

  // --- lists

  #partsOf(stream: string): ConstructorParameters<typeof AccountStream>[3] {
    return {
      accountDeps: this.#deps,
      place: { account: this.name, stream },
      advisories: this.advisories,
      resources: this.resources,
    };
  }

  /** Gives the stream the subjects and the reservation of this configuration. */
  #claim(hosted: AccountStream, config: StreamConfig): void {
    if (this.#streams.get(config.name) === hosted) {
      this.#subjects.take(hosted, config.subjects);
      hosted.budget.reserve(config.maxBytes);
      hosted.budget.replicas = hosted.isReplicated ? config.replicas : 1;
    }
  }

  /** It has not its name any more. */
  forget(hosted: AccountStream): void {
    this.#streams.delete(hosted.name);
    this.#subjects.take(hosted, []);
  }

  #describe(hosted: AccountStream, config: StreamConfig, onDone: OnText): void {
    if (config.storage === "memory") {
      onDone(null);
      return;
    }
    const { createdNanos } = hosted.access;
    const place = { account: this.name, stream: config.name };
    const description = encodeStreamDescription({ config, createdNanos });
    this.#deps.stores.describeStream(place, description, onDone);
  }
}
