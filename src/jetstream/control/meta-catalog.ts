// Implements the stream catalog of a cluster, which is kept in the meta group's log. The meta
// leader validates a change against the applied state and its own proposals in flight, proposes it,
// and after the commit asks the stream's leader for the info to reply with. Changes to one stream
// run serially.

import type { Gradual } from "../../base/gradual.ts";
import { type Result, refused } from "../../base/result.ts";
import { goJson } from "../../formats/go-json.ts";
import { errorJson } from "../api/api-call.ts";
import {
  type AccountUsage,
  type ApiAccount,
  type ApiConsumer,
  type ApiStream,
  type ChangeResult,
  type DeletionCheck,
  type OnChange,
  type RestoreRelay,
  resultOf,
  type StreamAlternate,
  type StreamCatalog,
  type StreamChange,
  type StreamPage,
  type StreamRestore,
} from "../api/api-context.ts";
import type { ClusterAdmin } from "../api/cluster-admin.ts";
import { replicasOf } from "../api/consumer-info.ts";
import { errorIn, objectIn } from "../api/internal-request.ts";
import type {
  CatalogOperation,
  DispatchResult,
  Execution,
  RequestDispatch,
  RoutedRequest,
} from "../api/request-dispatch.ts";
import { streamInfoJson, unavailableStreamJson } from "../api/stream-info.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import {
  changesConsumerLimits,
  consumerLimitError,
  missingStreamError,
  type ValidationScope,
  validateCreate,
  validateUpdate,
  withoutProtection,
} from "../assets/account-checks.ts";
import { type ConfigIndex, totalsOf } from "../assets/config-index.ts";
import { KeyedQueue } from "../assets/keyed-queue.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { disablesTier, disablingRefusal } from "../stream/config/tier-config.ts";
import type { ClusterAdvisories } from "./cluster-advisories.ts";
import type { ControlDeps } from "./cluster-deps.ts";
import type { ClusterLists } from "./cluster-lists.ts";
import type { ClusterRestores } from "./cluster-restores.ts";
import { alternatesOf, type DecodedStream, decodedStream } from "./cluster-streams.ts";
import type { ClusterUsage } from "./cluster-usage.ts";
import type { LocalReplicas } from "./hosting/local-replicas.ts";
import { namesWithSubject, usesIndex } from "./local-catalog.ts";
import { MetaWaits } from "./meta-waits.ts";
import type { RequestRouting } from "./request-routing.ts";
import type { StreamPlacement } from "./stream-placement.ts";

/**
 * A change that waits for a stream without a quorum delays the next change to that stream for this
 * long.
 */
const maxBlockedChangeMillis = 2000;
/** How long a create or restore waits for connected servers to join the meta group. */
const gatherMillis = 4000;
const gatherRetryMillis = 50;
/**
 * How long consumers cannot be created while an update with new consumer limits is on its way, plus
 * four round trips.
 */
const consumerBlockMillis = 1000;

export interface MetaCatalogDeps extends ControlDeps {
  readonly streamsOf: (account: string) => ConfigIndex;
  readonly local: LocalReplicas;
  readonly placement: StreamPlacement;
  readonly lists: ClusterLists;
  readonly restores: ClusterRestores;
  readonly admin: ClusterAdmin;
  readonly usage: ClusterUsage;
  readonly advisories: ClusterAdvisories;
  readonly routing: RequestRouting;
  readonly dispatch: RequestDispatch;
  /** Whether some connected servers have not joined the meta group yet. */
  readonly isGathering: () => boolean;
}

type Form = "create" | "update";

export class MetaCatalog implements StreamCatalog {
  readonly admin: ClusterAdmin;
  readonly #deps: MetaCatalogDeps;
  readonly #queue: KeyedQueue = new KeyedQueue();
  readonly #waits: MetaWaits;
  /**
   * Streams led here whose consumers were checked against new limits, with the configuration that
   * they had then.
   */
  readonly #checked: WeakMap<ApiStream, { config: StreamConfig; untilMillis: number }> =
    new WeakMap();

  constructor(deps: MetaCatalogDeps) {
    this.admin = deps.admin;
    this.#deps = deps;
    this.#waits = new MetaWaits(deps.meta, deps.timers);
  }

  /** The meta group applied entries, or changed its leader. */
  metaChanged(): void {
    this.#waits.check();
  }

  // --- changes, on the meta leader

  create(change: StreamChange, onDone: OnChange<string>): void {
    const { account, config } = change;
    this.#inOrder(account.name, config.name, onDone, (done) => this.#create(change, 0, done));
  }

  #create(change: StreamChange, waitedMillis: number, onDone: OnChange<string>): void {
    const { placement, restores, timers } = this.#deps;
    const { name: account } = change.account;
    const checked = this.#validate(change, null, null);
    if (!this.#mayPropose) {
      onDone({ kind: "retry" });
    } else if (!checked.ok || restores.isRestoring(account, change.config.name)) {
      onDone(resultOf(checked.ok ? apiErrors.streamNameExist : checked.refusal, ""));
    } else if (this.#find(account, change.config.name) !== null) {
      this.#confirm(account, change.config.name, "create", onDone);
    } else {
      const mayWait = this.#mayWait(waitedMillis);
      const error = placement.place(account, checked.value, change.near, mayWait);
      if (error !== null && mayWait) {
        const again = (): void => this.#create(change, waitedMillis + gatherRetryMillis, onDone);
        timers.after(gatherRetryMillis, again);
      } else {
        this.#afterCommit(error, onDone, () =>
          this.#confirm(account, change.config.name, "create", onDone),
        );
      }
    }
  }

  #mayWait(waitedMillis: number): boolean {
    return this.#deps.isGathering() && waitedMillis < gatherMillis;
  }

  update(change: StreamChange, onDone: OnChange<string>): void {
    const { account, config } = change;
    this.#inOrder(account.name, config.name, onDone, (done) => {
      if (this.#endsProtection(change)) {
        this.#endProtection(change, done);
        return;
      }
      const known = this.#find(account.name, config.name);
      const checks: CatalogOperation[] = [];
      if (known !== null && disablesTier(known.config, config)) {
        checks.push({ kind: "checkTierUnused" });
      }
      if (known !== null && changesConsumerLimits(known.config, config)) {
        const { inactiveThresholdNanos, maxAckPending } = config.consumerLimits;
        const inactiveNanos = String(inactiveThresholdNanos);
        checks.push({ kind: "checkConsumers", inactiveNanos, maxAckPending });
      }
      this.#updateAfter(checks, change, done);
    });
  }

  #endsProtection({ account, config }: StreamChange): boolean {
    const former = this.#configOf(account.name, config.name);
    const scope = former && this.#scopeOf(account.name);
    return former !== null && scope !== null && withoutProtection(scope, former, config) !== null;
  }

  /**
   * Needs no replica, because deletion is the cure for a stream that has none left. The meta leader
   * decides on that deletion, so its commit is enough.
   */
  #endProtection(change: StreamChange, onDone: OnChange<string>): void {
    const { placement, context } = this.#deps;
    const [account, stream] = [change.account.name, change.config.name];
    const known = this.#find(account, stream);
    if (known === null) {
      change.account.updateStream(change.config, false, (error, local) => {
        const info = local && goJson(streamInfoJson(context(), local, { form: "update" }));
        onDone(resultOf(error, info ?? ""));
      });
      return;
    }
    const checked = this.#validate(change, known, null);
    if (!this.#mayPropose) {
      onDone({ kind: "retry" });
    } else if (checked.ok) {
      const { value: config } = checked;
      this.#afterCommit(placement.describe(known, config), onDone, () =>
        this.#confirmIfAvailable(account, { ...known, config }, onDone),
      );
    } else {
      onDone(resultOf(checked.refusal, ""));
    }
  }

  /** Replies without the stream's state if its leader fails or does not respond in time. */
  #confirmIfAvailable(account: string, known: DecodedStream, onDone: OnChange<string>): void {
    const { timers, context } = this.#deps;
    let isDone = false;
    const finish = (result: ChangeResult<string> | null): void => {
      if (!isDone) {
        isDone = true;
        timer[Symbol.dispose]();
        const info =
          result?.kind === "done" ? result.value : goJson(unavailableStreamJson(context(), known));
        onDone(resultOf(null, info));
      }
    };
    const timer = timers.after(maxBlockedChangeMillis, () => finish(null));
    this.#confirm(account, known.config.name, "update", finish);
  }

  /** Has the stream's leader make the checks, one after the other. */
  #updateAfter(
    [check, ...later]: readonly CatalogOperation[],
    change: StreamChange,
    onDone: OnChange<string>,
  ): void {
    if (check === undefined) {
      this.#update(change, null, onDone);
      return;
    }
    this.#askLeader(change.account.name, change.config.name, check, (result) => {
      if (result.kind === "refused") {
        this.#update(change, result.error, onDone);
      } else if (result.kind === "none" && check.kind === "checkTierUnused") {
        onDone(result);
      } else {
        this.#updateAfter(later, change, onDone);
      }
    });
  }

  #update(change: StreamChange, leaderError: ApiError | null, onDone: OnChange<string>): void {
    const { placement, routing } = this.#deps;
    const [account, stream] = [change.account.name, change.config.name];
    const known = this.#find(account, stream);
    if (!this.#mayPropose) {
      onDone({ kind: "retry" });
    } else if (known === null) {
      const scope = this.#scopeOf(account);
      const error = scope && missingStreamError(scope, change.config, change.isPedantic);
      onDone(resultOf(error ?? apiErrors.streamNotFound, ""));
    } else if (routing.isOffline(known.placed)) {
      onDone(resultOf(apiErrors.streamOffline, ""));
    } else {
      const checked = this.#validate(change, known, leaderError);
      const error = checked.ok
        ? placement.change(known, checked.value, change.near)
        : checked.refusal;
      this.#afterCommit(error, onDone, () => this.#confirm(account, stream, "update", onDone));
    }
  }

  delete(account: string, stream: string, onDone: OnChange<null>, check?: DeletionCheck): void {
    const { meta, local } = this.#deps;
    this.#inOrder(account, stream, onDone, (done) => {
      const placed = meta.state?.find(account, stream);
      const config = this.#configOf(account, stream);
      const refusal = config && check?.(config);
      // Only the meta leader is sure to have the current configuration of an assigned stream.
      if (refusal) {
        done(
          placed === undefined || this.#mayPropose ? resultOf(refusal, null) : { kind: "retry" },
        );
        return;
      }
      const succeed = (): void => done(resultOf(null, null));
      if (placed === undefined && local.eraseUnassigned(account, stream, succeed)) {
        return;
      }
      if (!this.#mayPropose) {
        done({ kind: "retry" });
      } else if (placed === undefined) {
        done(resultOf(apiErrors.streamNotFound, null));
      } else {
        const isProposed = meta.propose({ kind: "streamGone", group: placed.stream.group });
        this.#afterCommit(isProposed ? null : apiErrors.clusterNotAvail, done, () =>
          // No server should still take messages for a stream whose deletion was confirmed.
          this.#waits.whenAppliedEverywhere(() => {
            this.#deps.account(account)?.advisories.stream(stream, "delete");
            succeed();
          }),
        );
      }
    });
  }

  restore(change: StreamChange, onReady: OnChange<StreamRestore>, relay?: RestoreRelay): void {
    const { restores } = this.#deps;
    const [account, stream] = [change.account.name, change.config.name];
    if (relay?.request.placed !== undefined) {
      restores.receive(account, relay.request.placed, onReady);
      return;
    }
    this.#inOrder(account, stream, onReady, (done) => this.#restore(change, relay, 0, done));
  }

  #restore(
    change: StreamChange,
    relay: RestoreRelay | undefined,
    waitedMillis: number,
    onReady: OnChange<StreamRestore>,
  ): void {
    const { restores, local, timers } = this.#deps;
    const [account, stream] = [change.account.name, change.config.name];
    const exists = (this.#find(account, stream) ?? local.unreplicated(account, stream)) !== null;
    const checked =
      exists || restores.isRestoring(account, stream)
        ? refused(apiErrors.streamNameExistRestoreFailed)
        : this.#validate(change, null, null, true);
    if (!checked.ok) {
      onReady({ kind: "refused", error: checked.refusal });
      return;
    }
    const again = (): void =>
      this.#mayPropose
        ? this.#restore(change, relay, waitedMillis + gatherRetryMillis, onReady)
        : onReady({ kind: "retry" });
    restores.begin({ account, config: checked.value, near: change.near, relay }, (result) => {
      const lacksServers =
        result.kind === "refused" && result.error.errCode === apiErrors.clusterNoPeers("").errCode;
      if (lacksServers && this.#mayWait(waitedMillis)) {
        timers.after(gatherRetryMillis, again);
      } else {
        onReady(result);
      }
    });
  }

  get #mayPropose(): boolean {
    const { isLeading, group } = this.#deps.meta;
    return isLeading && group?.refusal === null;
  }

  #inOrder<T>(
    account: string,
    stream: string,
    onDone: OnChange<T>,
    change: (onDone: OnChange<T>) => void,
  ): void {
    const { placement, timers } = this.#deps;
    this.#queue.run(`${account} ${stream}`, (leave) => {
      const timer = timers.every(maxBlockedChangeMillis, () => {
        if (!this.#waits.hasUncommitted && placement.proposed.length === 0) {
          leave();
        }
      });
      change((result) => {
        timer[Symbol.dispose]();
        onDone(result);
        leave();
      });
    });
  }

  /** `error` is the result of proposing a change. */
  #afterCommit<T>(error: ApiError | null, onDone: OnChange<T>, onCommitted: () => void): void {
    if (error !== null) {
      onDone({ kind: "refused", error });
      return;
    }
    this.#waits.whenDecided((outcome) => {
      if (outcome === "committed") {
        onCommitted();
      } else if (outcome === "discarded") {
        onDone({ kind: "retry" });
      } else {
        onDone({ kind: "refused", error: apiErrors.clusterNotAvail });
      }
    });
  }

  #validate(
    { account: { name }, config, isPedantic }: StreamChange,
    known: DecodedStream | null,
    leaderError: ApiError | null,
    isRestore = false,
  ): Result<StreamConfig, ApiError> {
    const scope = this.#scopeOf(name);
    if (scope === null) {
      return refused(apiErrors.notEnabledForAccount);
    }
    return known === null
      ? validateCreate(scope, config, isPedantic, isRestore)
      : validateUpdate(scope, known.config, config, isPedantic, leaderError);
  }

  /**
   * The account's streams, including those that are proposed or being restored. Null if it has no
   * JetStream.
   */
  #scopeOf(name: string): ValidationScope | null {
    const { account, formerPlacement, placement, restores, streamsOf } = this.#deps;
    const assets = account(name);
    if (assets === null) {
      return null;
    }
    const proposed = placement.proposed.filter(({ stream }) => stream.account === name);
    const pending = [...proposed.map((one) => one.config), ...restores.configs(name)];
    const applied = streamsOf(name);
    return {
      ...assets.validationScope,
      isClustered: true,
      configOf: (stream) =>
        pending.find((one) => one.name === stream) ?? applied.configs.get(stream) ?? null,
      isImported: (config) =>
        config.storage === "memory" && formerPlacement?.(name, config.name) !== undefined,
      existing: applied,
      pending,
    };
  }

  #confirm(account: string, stream: string, form: Form, onDone: OnChange<string>): void {
    const index = this.#waits.appliedIndex;
    this.#askLeader(account, stream, { kind: "confirm", form, index }, onDone);
  }

  #askLeader(
    account: string,
    stream: string,
    operation: CatalogOperation,
    onDone: OnChange<string>,
  ): void {
    const request = { scope: "stream", account, stream, isReadOnly: true, operation } as const;
    this.#deps.dispatch.send(request, (result) => onDone(changeResultOf(result)));
  }

  // --- on the stream's leader

  execute(
    { account, stream, operation }: RoutedRequest<CatalogOperation>,
    execution: Execution,
  ): void {
    const reply = (body: object): void =>
      execution.finish({ kind: "reply", json: goJson(body), headers: [] });
    const finish = (error: ApiError | null): void =>
      reply(error === null ? {} : { error: errorJson(error) });
    const known = this.#find(account, stream);
    // A confirmation waits here for the commit, which costs less than being offered again.
    const local = known && this.#deps.local.configured(known, operation.kind === "confirm");
    if (known === null) {
      // It was deleted under a later meta leader, so its info is no longer available.
      finish(apiErrors.clusterNotAvail);
    } else if (local === null) {
      execution.finish({ kind: "retry" });
    } else if (local.offlineReason !== "") {
      finish(apiErrors.streamOfflineReason(local.offlineReason));
    } else if (operation.kind === "checkTierUnused") {
      finish(disablingRefusal(local.access.store.tier?.objects.length ?? 0));
    } else if (operation.kind === "checkConsumers") {
      const { inactiveNanos, maxAckPending } = operation;
      const limits = { inactiveThresholdNanos: BigInt(inactiveNanos), maxAckPending };
      const error = consumerLimitError(local.consumerSet.all, limits);
      if (error === null) {
        const blockMillis = consumerBlockMillis + 4 * this.#deps.replicator.maxDelayMillis;
        const untilMillis = this.#deps.context().clock.monotonicMillis() + blockMillis;
        this.#checked.set(local, { config: local.access.config, untilMillis });
      }
      finish(error);
    } else {
      local.whenConfigured((error) => {
        if (!execution.isCurrent()) {
          execution.finish({ kind: "retry" });
        } else if (error === null) {
          reply(streamInfoJson(this.#deps.context(), local, { form: operation.form }));
        } else {
          finish(error);
        }
      });
    }
  }

  awaitsConsumerLimits(stream: ApiStream): boolean {
    const checked = this.#checked.get(stream);
    return (
      checked?.config === stream.access.config &&
      this.#deps.context().clock.monotonicMillis() < checked.untilMillis
    );
  }

  // --- reads

  find(account: ApiAccount, stream: string): ApiStream | null {
    // A stream that was deleted stays among the account's streams until its files are erased.
    const known =
      this.#find(account.name, stream) ?? this.#deps.local.unreplicated(account.name, stream);
    return known && account.stream(stream);
  }

  configs(name: string): readonly StreamConfig[] {
    const { meta, account, streamsOf } = this.#deps;
    if (meta.group === null) {
      return [...(account(name)?.streams() ?? [])].map(({ access }) => access.config);
    }
    return [...streamsOf(name).configs.values()];
  }

  names(account: ApiAccount, subject: string): Gradual<readonly string[]> {
    const { meta, streamsOf } = this.#deps;
    const configs =
      meta.group !== null && usesIndex(subject)
        ? streamsOf(account.name).overlapping(subject)
        : this.configs(account.name);
    return namesWithSubject(configs, subject);
  }

  list(
    { name: account }: ApiAccount,
    all: readonly string[],
    limit: number,
    onPage: (page: StreamPage) => void,
  ): void {
    this.#deps.lists.collect(account, all.slice(0, limit), onPage);
  }

  describeRemote(account: string, stream: string, onInfo: (info: string) => void): void {
    this.#deps.lists.requestQuietly(account, stream, onInfo);
  }

  usage(account: ApiAccount): AccountUsage {
    const { meta, streamsOf, usage } = this.#deps;
    const { name } = account;
    const assets = this.#deps.account(name);
    if (assets === null) {
      return account.usage();
    }
    return usage.of(
      assets,
      meta.group === null ? totalsOf(this.configs(name)) : streamsOf(name).totals,
    );
  }

  consumersChanged({ access }: ApiStream, change: number, consumer: ApiConsumer): void {
    const { account, name, config } = access;
    const resources = this.#deps.account(account)?.resources;
    const tier = resources?.consumerTier(replicasOf(access, consumer.config), config.replicas);
    this.#deps.usage.consumersChanged(account, tier ?? config.replicas, change);
    if (change > 0) {
      this.#deps.advisories.consumerCreated(account, name, consumer.name);
    }
  }

  alternates(account: string, stream: string): readonly StreamAlternate[] {
    const { meta, streamsOf } = this.#deps;
    return alternatesOf(meta.state, streamsOf(account), account, stream);
  }

  /** Includes a stream of this server that the meta group has not assigned. */
  #configOf(account: string, stream: string): StreamConfig | null {
    const known =
      this.#find(account, stream) ?? this.#deps.local.unreplicated(account, stream)?.access;
    return known?.config ?? null;
  }

  #find(account: string, stream: string): DecodedStream | null {
    const placed = this.#deps.meta.state?.find(account, stream);
    return placed === undefined ? null : decodedStream(placed);
  }
}

function changeResultOf(result: DispatchResult): ChangeResult<string> {
  if (result.kind === "none") {
    return { kind: "none" };
  }
  if (result.kind !== "reply") {
    const isOffline = result.kind === "offline";
    return resultOf(isOffline ? apiErrors.streamOffline : apiErrors.clusterNotAvail, "");
  }
  return resultOf(errorIn(objectIn(result.json)), result.json);
}
