// Manages one account's JetStream on this server: its limits, its usage and its streams. On a
// standalone server it also validates and carries out stream requests, serially for each stream
// name; in a cluster the meta leader does that.

import { RecentRejections } from "../../base/recent-rejections.ts";
import { accepted, type Result, refused } from "../../base/result.ts";
import { messageOf } from "../../base/server-error.ts";
import { inheritedCreationNanos } from "../../protocol/migration-copy.ts";
import { hasWildcard } from "../../subjects/subject.ts";
import {
  type AccountBytes,
  type AccountUsage,
  type ApiAccount,
  ApiCounts,
  type DeletionCheck,
  type OnApiDone,
  type OnChange,
  type OnStream,
  type StreamRestore,
} from "../api/api-context.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { AccountClient } from "../client/account-client.ts";
import { Advisories } from "../client/advisories.ts";
import { unmetRequirement } from "../guarantees.ts";
import { AccountResources, type AccountUsageLimits, zeroLimits } from "../resources.ts";
import type { Storage, StreamConfig } from "../stream/config/stream-config.ts";
import { disablesTier, disablingRefusal } from "../stream/config/tier-config.ts";
import {
  changesConsumerLimits,
  consumerLimitError,
  missingStreamError,
  type ValidationScope,
  validateCreate,
  validateUpdate,
  withoutProtection,
} from "./account-checks.ts";
import type { AccountDeps, Tenant } from "./account-deps.ts";
import { AccountRestore, type RestoreOptions } from "./account-restore.ts";
import type { AccountStream } from "./account-stream.ts";
import { KeyedQueue } from "./keyed-queue.ts";
import { openStore, StreamHost } from "./stream-host.ts";

export class AccountAssets implements ApiAccount {
  readonly name: string;
  readonly accountClient: AccountClient;
  readonly isSystem: boolean;
  readonly counts: ApiCounts = new ApiCounts();
  readonly rejections: RecentRejections;
  readonly resources: AccountResources;
  readonly advisories: Advisories;
  readonly host: StreamHost;
  recovery: Promise<void> | null = null;
  readonly #deps: AccountDeps;
  readonly #changes: KeyedQueue = new KeyedQueue();
  readonly #restores: Set<AccountRestore> = new Set();
  #isEnabled: boolean;
  #isClosed = false;

  constructor(accountDeps: AccountDeps, tenant: Tenant) {
    const { name, isSystem, accountClient, limits } = tenant;
    this.name = name;
    this.accountClient = accountClient;
    this.isSystem = isSystem;
    this.#deps = accountDeps;
    this.#isEnabled = limits !== null;
    this.rejections = new RecentRejections(accountDeps.clock);
    this.resources = new AccountResources(accountDeps.resources, limits ?? zeroLimits);
    const { domain } = accountDeps.settings;
    this.advisories = new Advisories({ ...accountDeps, accountClient, domain });
    this.host = new StreamHost(this, accountDeps);
  }

  get isEnabled(): boolean {
    return this.#isEnabled;
  }

  stream(name: string): AccountStream | null {
    return this.host.streams.get(name) ?? null;
  }

  streams(): Iterable<AccountStream> {
    return this.host.streams.values();
  }

  streamsOn(pattern: string): AccountStream[] {
    const { claims, unclaimed } = this.host;
    const owners = new Set(claims.overlapping(pattern).map(({ name }) => name));
    // Clients expect one stream for a literal subject, so its owner hides an offline stream.
    const names = owners.size > 0 && !hasWildcard(pattern) ? owners : owners.union(unclaimed);
    return [...names].flatMap((name) => this.stream(name) ?? []);
  }

  // --- usage

  usage(): AccountUsage {
    const counts = this.host.streams.values().map(({ consumerCount }) => consumerCount);
    const { used, granted } = this.resources;
    return {
      memory: used.memory,
      storage: used.file,
      limits: granted,
      reservedMemory: this.#reserved("memory"),
      reservedStorage: this.#reserved("file"),
      streams: this.host.streams.size,
      consumers: counts.reduce((sum, count) => sum + count, 0),
    };
  }

  bytesUsed(): AccountBytes {
    const { resources } = this;
    return {
      memory: resources.usedInCluster("memory"),
      storage: resources.usedInCluster("file"),
      remote: resources.remote.bytes,
      limits: resources.granted,
    };
  }

  #reserved(storage: Storage): number {
    return this.host.claims.totals.values().reduce((sum, totals) => sum + totals[storage], 0);
  }

  // --- stream requests

  createStream(wanted: StreamConfig, isPedantic: boolean, onDone: OnStream): void {
    this.#changes.runThen(wanted.name, onDone, (done) => {
      const checked = this.#checkedNew(wanted, isPedantic);
      const existing = this.stream(wanted.name);
      if (!checked.ok || existing !== null) {
        if (checked.ok) {
          done(null, existing);
        } else {
          done(checked.refusal, null);
        }
        return;
      }
      const createdNanos = inheritedCreationNanos(wanted.metadata) ?? this.#deps.clock.wallNanos();
      const description = { config: checked.value, createdNanos };
      this.host.create(description, (local) => {
        if (local === null) {
          // The reason is only logged, because it names files.
          done(apiErrors.streamCreate("error creating store for stream"), null);
        } else {
          this.advisories.stream(wanted.name, "create");
          done(null, local);
        }
      });
    });
  }

  updateStream(wanted: StreamConfig, isPedantic: boolean, onDone: OnStream): void {
    this.#changes.runThen(wanted.name, onDone, (done) => {
      const local = this.stream(wanted.name);
      const scope = this.validationScope;
      if (local === null) {
        done(missingStreamError(scope, wanted, isPedantic), null);
        return;
      }
      const former = local.access.config;
      const isStopped = local.offlineReason !== "" || local.failure !== null;
      if (isStopped && withoutProtection(scope, former, wanted) !== null) {
        const checked = validateUpdate(scope, former, wanted, isPedantic, null);
        if (checked.ok) {
          this.host.relabel(local, checked.value, () => done(null, local));
        } else {
          done(checked.refusal, null);
        }
        return;
      }
      if (local.offlineReason !== "") {
        done(apiErrors.streamOfflineReason(local.offlineReason), null);
        return;
      }
      const consumerError = changesConsumerLimits(former, wanted)
        ? consumerLimitError(local.consumerSet.all, wanted.consumerLimits)
        : null;
      const objects = disablesTier(former, wanted) ? local.access.store.tier?.objects.length : 0;
      const leaderError = consumerError ?? disablingRefusal(objects ?? 0);
      const checked = validateUpdate(scope, former, wanted, isPedantic, leaderError);
      if (checked.ok) {
        this.host.reconfigure(local, checked.value, (error) => done(error, error ? null : local));
      } else {
        done(checked.refusal, null);
      }
    });
  }

  deleteStream(name: string, onDone: OnApiDone, check?: DeletionCheck): void {
    this.#changes.runThen(name, onDone, (done) => {
      const local = this.stream(name);
      const refusal = local && check?.(local.access.config);
      if (local === null || refusal) {
        done(refusal ?? apiErrors.streamNotFound);
        return;
      }
      const onErased = (failure: string | null): void => {
        if (failure === null) {
          this.advisories.stream(name, "delete");
        }
        done(failure === null ? null : apiErrors.streamDelete(failure));
      };
      this.host.erase(local, onErased, true);
    });
  }

  /**
   * With `inCluster`, the meta leader has validated the configuration, and this server restores the
   * first replica.
   */
  restoreStream(
    wanted: StreamConfig,
    onReady: OnChange<StreamRestore>,
    inCluster?: RestoreOptions,
  ): void {
    this.#changes.run(wanted.name, (leave) => {
      const refuse = (error: ApiError): void => {
        leave();
        onReady({ kind: "refused", error });
      };
      if (this.stream(wanted.name) !== null) {
        refuse(apiErrors.streamNameExistRestoreFailed);
        return;
      }
      const checked = inCluster
        ? accepted({ ...wanted, replicas: 1, placement: null })
        : this.#checkedNew(wanted, false, true);
      if (!checked.ok) {
        refuse(checked.refusal);
        return;
      }
      let restore: AccountRestore;
      try {
        const store = openStore(this.#deps.stores, this.name, checked.value);
        restore = new AccountRestore(this, this.#deps, checked.value, store, {
          tierReplicas: 1,
          ...inCluster,
          onEnd: (isRestored) => {
            this.#restores.delete(restore);
            leave();
            inCluster?.onEnd(isRestored);
          },
        });
      } catch (failure) {
        refuse(apiErrors.streamStoreFailed(messageOf(failure)));
        return;
      }
      this.#restores.add(restore);
      onReady({ kind: "done", value: restore });
    });
  }

  // --- lifecycle

  /** Applies reloaded limits. Null disables JetStream for the account; its files stay on disk. */
  async configure(limits: AccountUsageLimits | null): Promise<void> {
    this.#isEnabled = limits !== null;
    this.resources.granted = limits ?? zeroLimits;
    if (limits === null) {
      // Replicated streams stay open here, because other servers may depend on these replicas. As
      // leaders, they reject publishes.
      await this.#closeStreams((local) => !local.isReplicated);
    }
  }

  /** Called when the server stops or the account is removed. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([this.#closeStreams(() => true), ...this.host.erasing]);
  }

  async #closeStreams(isMeant: (local: AccountStream) => boolean): Promise<void> {
    const all = [...this.host.streams.values()].filter(isMeant);
    const closing = all.map((local) => this.host.close(local, "shutdown"));
    await Promise.all([...[...this.#restores].map((restore) => restore.close()), ...closing]);
  }

  // --- checks

  #checkedNew(
    wanted: StreamConfig,
    isPedantic: boolean,
    isRestore = false,
  ): Result<StreamConfig, ApiError> {
    return this.#isEnabled && !this.#isClosed
      ? validateCreate(this.validationScope, wanted, isPedantic, isRestore)
      : refused(apiErrors.notEnabledForAccount);
  }

  /** Gives the validator a view of the account's streams on this server. */
  get validationScope(): ValidationScope {
    return {
      resources: this.resources,
      isClustered: false,
      duplicateWindowLimitNanos: this.#deps.settings.duplicateWindowNanos,
      configOf: (stream) => this.stream(stream)?.access.config ?? null,
      unmetRequirement: (config) => unmetRequirement(this.name, config, this.#deps.settings),
      existing: this.host.claims,
      pending: [],
    };
  }
}
