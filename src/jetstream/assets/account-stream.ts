// Combines one of an account's streams, or its offline placeholder, with the stream's consumers.

import { ignoredKeyWarnings } from "../../formats/extension-keys.ts";
import { headerBlock } from "../../protocol/headers.ts";
import type { ReplicaId } from "../../replication/replica-id.ts";
import type { ApiConsumer, ApiStream, OnApiDone } from "../api/api-context.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { StopReason } from "../consumer/receive/pull-receiver.ts";
import type { ConsumerLog } from "../consumer/state/consumer-store.ts";
import { removedFromStream, unmetRequirement } from "../guarantees.ts";
import { isReservedDestination } from "../reserved-destination.ts";
import type { StreamBudget } from "../resources.ts";
import { readModeOf, readsHeader } from "../stream/config/read-config.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import type { SourceStatus } from "../stream/source/source-reader.ts";
import type { Stream } from "../stream/stream.ts";
import type { StreamAccess } from "../stream/stream-access.ts";
import { AccountConsumers, type ConsumersDeps } from "./account-consumers.ts";
import type { LeaderConsumers } from "./leader-consumers.ts";

export class AccountStream implements ApiStream {
  readonly access: StreamAccess;
  /** Null if the stream could not be opened and is offline. */
  readonly stream: Stream | null;
  readonly budget: StreamBudget;
  /**
   * The replica ID that a memory stream, which has no marker file, keeps while JetStream restarts.
   */
  keptReplica: ReplicaId | undefined;
  /** False if the stored configuration may have fields that this release does not know. */
  isSupported = true;
  #offlineReason = "";
  /** Whether the stream stays offline even when its damaged consumers have been deleted. */
  #staysOffline = false;
  /** The damaged consumers that keep the stream offline, each with its reason. */
  readonly #damaged: Map<string, string> = new Map();
  #isStarted = false;
  /** The update in progress, and the callbacks that wait for it. */
  #update: { readonly config: StreamConfig; readonly waiting: (() => void)[] } | null = null;
  readonly #deps: ConsumersDeps;
  readonly #consumers: AccountConsumers;
  /** Null unless the stream has a Raft group. */
  readonly leaderConsumers: LeaderConsumers | null;

  constructor(
    deps: ConsumersDeps,
    stream: Stream | null,
    budget: StreamBudget,
    leaderConsumers: LeaderConsumers | null = null,
  ) {
    this.access = deps.stream;
    this.stream = stream;
    this.budget = budget;
    this.#deps = deps;
    this.#consumers = new AccountConsumers(deps);
    this.leaderConsumers = leaderConsumers;
    this.checkRequirements();
    for (const warning of ignoredKeyWarnings("stream", this.access.config.metadata)) {
      this.#warn(warning);
    }
  }

  /** The consumers running on this server. A follower has none. */
  get consumerSet(): AccountConsumers {
    return this.leaderConsumers?.current ?? this.#consumers;
  }

  /** Creates the consumer set for one period of leadership, whose state is stored in `log`. */
  consumersWith(log: ConsumerLog): AccountConsumers {
    return new AccountConsumers({ ...this.#deps, log });
  }

  /** Whether the stream has a Raft group. */
  get isReplicated(): boolean {
    return this.leaderConsumers !== null;
  }

  get name(): string {
    return this.access.name;
  }

  get offlineReason(): string {
    return this.#offlineReason;
  }

  /** Why the stream cannot acknowledge messages; null if it is healthy. */
  get failure(): string | null {
    return this.stream?.failure ?? null;
  }

  /** Stops serving the stream, because part of it cannot be recovered. */
  takeOffline(reason: string): void {
    this.#staysOffline = true;
    this.#stopFor(reason);
  }

  /** Like `takeOffline`, but only until the consumer is deleted. Retention must be suspended. */
  takeOfflineFor(consumer: string, reason: string): void {
    this.#damaged.set(consumer, reason);
    if (!this.#staysOffline) {
      this.#stopFor(reason);
    }
  }

  #stopFor(reason: string): void {
    this.#offlineReason = reason;
    this.#consumers.closedError = apiErrors.streamOfflineReason(reason);
    this.stream?.stop();
  }

  isOfflineFor(consumer: string): boolean {
    return this.#damaged.has(consumer);
  }

  deleteConsumer(name: string, onDone: OnApiDone): void {
    this.consumerSet.remove(name, "asked", (failure) => {
      if (failure === null && this.#damaged.delete(name)) {
        this.#reviewOffline();
      }
      onDone(failure);
    });
  }

  #reviewOffline(): void {
    const { closedError } = this.#consumers;
    if (this.#staysOffline || !isOfflineError(closedError)) {
      return;
    }
    const [remaining] = this.#damaged.values();
    if (remaining !== undefined) {
      this.#stopFor(remaining);
      return;
    }
    this.#offlineReason = "";
    this.#consumers.closedError = null;
    // The operator is about to recreate the consumer, which must find its messages.
    this.stream?.resumeRetention(true);
    if (this.#isStarted) {
      this.start();
    }
    this.#deps.accountDeps.log.notice(
      `JetStream stream '${this.access.account} > ${this.name}' is online again, because its damaged consumers were deleted`,
    );
  }

  start(): void {
    this.#isStarted = true;
    if (this.#offlineReason === "") {
      this.stream?.start();
    }
  }

  mirrorStatus(): SourceStatus | null {
    return this.stream?.origins.mirrorStatus() ?? null;
  }

  sourceStatus(): readonly SourceStatus[] {
    return this.stream?.origins.sourceStatus() ?? [];
  }

  whenDurable(onDone: () => void): void {
    const { store } = this.access;
    if (this.stream === null || store.durable >= store.written) {
      onDone();
    } else {
      this.stream.whenDurable(() => onDone());
    }
  }

  /** Includes an update that is proposed and not yet applied. */
  get latestConfig(): StreamConfig {
    return this.#update?.config ?? this.access.config;
  }

  /** Applies a validated configuration, on the stream's leader. */
  configure(config: StreamConfig): void {
    const removed = removedFromStream(this.latestConfig, config, this.#deps.accountDeps.settings);
    const update = { config, waiting: this.#update?.waiting ?? [] };
    this.#update = update;
    const wasLinearizable = readModeOf(this.access.config) === "linearizable";
    this.stream?.update(config, () => {
      for (const text of [...removed, ...ignoredKeyWarnings("stream", config.metadata)]) {
        this.#warn(text);
      }
      if (wasLinearizable !== (readModeOf(this.access.config) === "linearizable")) {
        this.#announceReadMode();
      }
      if (this.#update === update) {
        this.#update = null;
        for (const proceed of update.waiting) {
          proceed();
        }
      }
    });
  }

  /**
   * Takes a configuration that differs only in its metadata, while the stream applies no entries.
   */
  relabel(config: StreamConfig): void {
    if (this.stream === null) {
      Object.assign(this.access, { config });
    } else {
      this.stream.relabel(config);
    }
  }

  /**
   * Warns if the stream lacks a required guarantee, which happens if it is older than the
   * requirement.
   */
  checkRequirements(): void {
    const { account, config } = this.access;
    const unmet = this.stream && unmetRequirement(account, config, this.#deps.accountDeps.settings);
    if (unmet !== null) {
      this.#warn(unmet);
    }
  }

  #warn(text: string): void {
    this.#deps.accountDeps.log.warn(
      `JetStream stream '${this.access.account} > ${this.name}': ${text}`,
    );
  }

  /** Mirrors in other accounts and domains do not see this stream's configuration. */
  #announceReadMode(): void {
    const { config, accountClient } = this.access;
    const headers = headerBlock([[readsHeader, readModeOf(config)]], "100 Idle Heartbeat");
    for (const consumer of this.consumerSet.all) {
      const { direct, ackPolicy, deliverSubject } = consumer.config;
      const isOfMirror = (direct || ackPolicy === "flow_control") && deliverSubject !== "";
      if (isOfMirror && !isReservedDestination(deliverSubject)) {
        accountClient.publish(deliverSubject, "", { headers });
      }
    }
  }

  /** An update that an earlier leadership began was committed or dropped with it. */
  forgetUpdate(): void {
    this.#update = null;
  }

  /** Waits until the last configuration is applied, and the removals that it caused are durable. */
  whenConfigured(onDone: OnApiDone): void {
    const proceed = (): void =>
      this.stream === null ? onDone(null) : this.stream.whenDurable(onDone);
    if (this.#update === null) {
      proceed();
    } else {
      this.#update.waiting.push(proceed);
    }
  }

  consumer(name: string): ApiConsumer | null {
    return this.leaderConsumers?.findFollowed(name) ?? this.consumerSet.find(name);
  }

  consumers(): Iterable<ApiConsumer> {
    return this.leaderConsumers?.followed ?? this.consumerSet.visible();
  }

  get consumerCount(): number {
    return this.leaderConsumers?.followedCount ?? this.consumerSet.visibleCount;
  }

  /** Stops the stream and its consumers, and closes its files without removing them. */
  async close(reason: StopReason): Promise<void> {
    this.stream?.stop();
    await this.consumerSet.stop(reason);
    await this.stream?.close();
  }
}

/** False for the errors of a stream that has since been closed or deleted. */
function isOfflineError(error: ApiError | null): boolean {
  return error?.errCode === apiErrors.streamOfflineReason("").errCode;
}
