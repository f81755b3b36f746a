// The streams of an engine whose server is in a cluster: where they are is decided together, each has a group of replicas, and whoever
// leads it serves it. It joins the accounts of the engine to the meta group's orders, and says which requests are for this server.

import { type Result, refused } from "../base/result.ts";
import type { ReplicaGroup } from "../replication/replica-group.ts";
import type { AccountAssets } from "./account/account-assets.ts";
import { sameStreamConfig } from "./account/account-checks.ts";
import type { AccountDeps, AssetFailure } from "./account/account-deps.ts";
import type { OnRestore } from "./account/account-restores.ts";
import type { AccountStream } from "./account/account-stream.ts";
import type { AccountClient } from "./account-client.ts";
import type {
  AccountUsage,
  ApiAccount,
  ApiCluster,
  ApiDuty,
  ApiStream,
  AskedRequest,
  OnApiDone,
  OnStream,
  StreamAlternate,
} from "./api/api-context.ts";
import type { ClusterAdmin } from "./api/cluster-admin.ts";
import type { ClusterStatus } from "./api/cluster-status.ts";
import { type ApiError, apiErrors } from "./api-error.ts";
import { ClusterService } from "./cluster/cluster-service.ts";
import type { ClusterParts } from "./cluster-parts.ts";
import { ClusterRequests } from "./cluster-requests.ts";
import { ClusterRestores } from "./cluster-restores.ts";
import {
  type Asked,
  alternatesOf,
  checkedInCluster,
  type KnownStream,
  knownStream,
  meantBy,
  StreamIndex,
} from "./cluster-streams.ts";
import { follow, laterHost, ReplicaHosting } from "./replica-hosting.ts";
import { ReplicaMarks } from "./replica-marks.ts";
import { type SoleReplica, SoleReplicas } from "./sole-replicas.ts";
import type { FoundStream } from "./store/stores.ts";
import type { StreamConfig } from "./stream/config/stream-config.ts";
import { type NearClusters, StreamPlacement } from "./stream-placement.ts";

/** Who asked for a stream hears no answer of this server behind that. */
const answerMillis = 10_000;
const tendMillis = 1000;
/** A server that is alone in its cluster decides for itself before it serves; this long at most it is waited for. */
const readyMillis = 2000;

export interface EngineClusterDeps extends ClusterParts {
  readonly serverName: string;
  readonly serverId: string;
  readonly accountDeps: AccountDeps;
  readonly account: (name: string) => AccountAssets | null;
  readonly accounts: () => Iterable<AccountAssets>;
  readonly systemClient: AccountClient;
  readonly wantTurnEnd: () => void;
  /** Requests that wait. */
  readonly waiting: () => { readonly requests: number; readonly infos: number };
}

export class EngineCluster implements ApiCluster {
  readonly #deps: EngineClusterDeps;
  readonly #service: ClusterService;
  readonly #placement: StreamPlacement;
  readonly #requests: ClusterRequests;
  readonly #marks: ReplicaMarks;
  readonly #soles: SoleReplicas;
  #ticker: Disposable | null = null;
  #onReady: (() => void) | null = null;
  readonly #hosting: ReplicaHosting;
  readonly #restores: ClusterRestores;
  #asked: Asked[] = [];
  readonly #known: StreamIndex = new StreamIndex();
  #isLookDue = false;
  #missing = "";

  /** Throws ServerError when its files cannot be read. */
  constructor(deps: EngineClusterDeps) {
    const { storage, folder, sealer, frames, messages, others, accountDeps, wantTurnEnd } = deps;
    this.#deps = deps;
    this.#service = new ClusterService({
      ...{ storage, folder, sealer, frames, messages, others, wantTurnEnd },
      ...{ mayDecide: deps.mayDecide, host: laterHost(() => this.#hosting) },
      facts: () => ({
        ...{ name: deps.serverName, cluster: deps.clusterName(), tags: deps.tags() },
        fileBytes: accountDeps.settings.maxStore,
        memoryBytes: accountDeps.settings.maxMemory,
      }),
      onLeading: () => storage.timers.endOfTurn(() => this.#onChanged()),
      onChanged: () => this.#onChanged(),
      onDismissed: () => {
        this.#requests.advisories.removed();
        deps.onDismissed();
      },
    });
    const { meta, replicator } = this.#service;
    const { clusterName, placementRules: rules } = deps;
    this.#placement = new StreamPlacement({ storage, meta, replicator, clusterName, rules });
    this.#marks = new ReplicaMarks(accountDeps.stores);
    this.#soles = new SoleReplicas({
      ...{ accountDeps, meta, replicator, marks: this.#marks, account: deps.account },
      asideFolder: `${folder}/aside`,
      consumersOf: (id) => this.#hosting.consumersOf(id),
      onChanged: () => this.#lookAgain(),
    });
    this.#restores = new ClusterRestores({
      ...{ timers: storage.timers, systemClient: deps.systemClient, account: deps.account },
      clusterFor: (config, near) => this.#placement.clusterFor(config, near),
      isFree: (account, stream) => this.#soles.isFree(account, stream),
      adopt: (account, hosted) => this.#soles.adopt(account, hosted),
    });
    this.#hosting = new ReplicaHosting({
      ...{ storage, folder, sealer, accountDeps, account: deps.account },
      ...{ meta, soles: this.#soles, marks: this.#marks },
      replicaOf: (group) => replicator.replicaOf(group),
      putBack: (group) => replicator.putBack(group),
      onLead: () => this.#lookSoon(),
    });
    const isSoleHere = (account: string, stream: string): boolean =>
      this.#soles.serving(account, stream) !== null;
    this.#requests = new ClusterRequests({
      ...{ ...deps, service: this.#service, placement: this.#placement, isSoleHere },
      advisoriesOf: (name) => deps.account(name)?.advisories ?? null,
      streams: () => this.#streams,
      isLedHere: (known) => this.#leading(known) !== null,
      deleteStream: (account, stream) => this.deleteStream(account, stream, () => undefined),
      handOver: (replica, to) => this.#hosting.handOver(replica, to),
      replicas: () => this.#hosting.all,
    });
  }

  get admin(): ClusterAdmin {
    return this.#requests.administration;
  }

  consumersChanged({ access }: ApiStream, change: number, consumer: string): void {
    this.#requests.consumersChanged(access, change, consumer);
  }

  usageOf(name: string): AccountUsage | null {
    const account = this.#deps.account(name);
    return account && this.#requests.usage.of(account, this.streamsOf(name));
  }

  get status(): ClusterStatus {
    return this.#requests.view;
  }

  /** Streams that are not served for a reason of the cluster. */
  get failures(): readonly AssetFailure[] {
    return this.#soles.failures;
  }

  /** Gives those that run without a log, to be recovered and adopted. */
  found(found: readonly FoundStream[]): readonly FoundStream[] {
    return this.#marks.found(found);
  }

  leave(account: AccountAssets): void {
    this.#hosting.leave(account);
  }

  handOverOf(account: string): void {
    this.#hosting.handOverOf(account);
  }

  adopt(account: AccountAssets, hosted: AccountStream): void {
    this.#soles.adopt(account, hosted);
  }

  /** `onReady` is called when clients may come. */
  start(onReady: () => void): void {
    const { timers } = this.#deps.storage;
    this.#onReady = onReady;
    this.#service.start();
    this.#ticker = timers.every(tendMillis, () => {
      this.#hosting.tend();
      this.#tellMissing();
    });
    const isAlone = this.#deps.others()?.length === 0 && !this.#service.meta.isOfOthers;
    if (isAlone) {
      timers.after(readyMillis, () => this.#becomeReady());
    } else {
      this.#becomeReady();
    }
  }

  /** A cluster is founded by all of it, once: else two halves would be two clusters. */
  #tellMissing(): void {
    const { storage, unanswered } = this.#deps;
    const missing = this.#service.meta.group === null ? unanswered().join(", ") : "";
    if (missing !== "" && missing !== this.#missing) {
      const what = `waits for the servers at ${missing} before its first streams are made`;
      storage.log.notice(`JetStream cluster ${what}; streams that are here are served`);
    }
    this.#missing = missing;
  }

  #becomeReady(): void {
    const onReady = this.#onReady;
    this.#onReady = null;
    onReady?.();
  }

  /** Others lead from now on, as far as they can, and nothing more is written here when it resolves. */
  async stop(): Promise<void> {
    this.#ticker?.[Symbol.dispose]();
    this.#requests[Symbol.dispose]();
    await this.#hosting.handOverAll(this.#service.meta.group);
    for (const { replicated } of this.#hosting.all) {
      replicated.stopLeading();
    }
    this.#deps.frames[Symbol.dispose]();
    this.#deps.messages[Symbol.dispose]();
    await this.#service.stop();
  }

  turnEnded(): void {
    this.#service.replicator.endTurn(() => this.#hosting.turnEnded());
  }

  // --- requests

  dutyOf(request: AskedRequest): ApiDuty {
    return this.#requests.dutyOf(request);
  }

  get isHeard(): boolean {
    return this.#deps.linked().length > 0;
  }

  has(account: string, stream: string): boolean {
    return this.#find(account, stream) !== null || this.#soles.serving(account, stream) !== null;
  }

  streamsOf(account: string): readonly StreamConfig[] {
    if (this.#service.meta.group === null) {
      const streams = this.#deps.account(account)?.streams() ?? [];
      return [...streams].map(({ access }) => access.config);
    }
    return [...this.#streams.values()]
      .filter(({ placed }) => placed.stream.account === account)
      .map(({ config }) => config);
  }

  createStream(
    { name }: ApiAccount,
    wanted: StreamConfig,
    isPedantic: boolean,
    onDone: OnStream,
    near: NearClusters,
  ): void {
    const { isLeading } = this.#service.meta;
    const known = this.#find(name, wanted.name);
    const checked = this.#checked(name, wanted, isPedantic, null);
    const isOther = checked.ok && known !== null && !sameStreamConfig(known.config, checked.value);
    const isTaken = isOther || this.#restores.isUnderWay(name, wanted.name);
    const refusal = checked.ok ? (isTaken ? apiErrors.streamNameExist : null) : checked.refusal;
    const isPlacedHere = isLeading && known === null;
    const failure =
      refusal ??
      (checked.ok && isPlacedHere
        ? this.#placement.place(name, checked.value, near, this.#isGathering)
        : null);
    const mayWait = refusal === null && this.#isGathering;
    if ((failure !== null && !mayWait) || !checked.ok) {
      onDone(isLeading ? failure : null, null);
    } else {
      const isNew = known === null && (!isPlacedHere || failure !== null);
      this.#answerWhenLed({ account: name, config: checked.value, onDone, isNew, near });
    }
  }

  /** Servers that are there are about to belong to the cluster: they may have replicas soon. */
  get #isGathering(): boolean {
    const { state } = this.#service.meta;
    return this.#deps.others()?.some((peer) => state?.servers.has(peer) !== true) === true;
  }

  restoreStream(
    { name }: ApiAccount,
    wanted: StreamConfig,
    onReady: OnRestore,
    near: NearClusters,
  ): void {
    const isTaken = this.has(name, wanted.name);
    const checked = isTaken
      ? refused(apiErrors.streamNameExistRestoreFailed)
      : this.#checked(name, wanted, false, null);
    this.#restores.begin(name, checked, near, onReady);
  }

  updateStream(
    { name }: ApiAccount,
    wanted: StreamConfig,
    isPedantic: boolean,
    onDone: OnStream,
  ): void {
    const { meta } = this.#service;
    const known = this.#find(name, wanted.name);
    const checked =
      known === null
        ? refused(apiErrors.streamNotFound)
        : this.#checked(name, wanted, isPedantic, known);
    if (!checked.ok || known === null) {
      onDone(meta.isLeading && !checked.ok ? checked.refusal : null, null);
      return;
    }
    const failure = meta.isLeading ? this.#placement.change(known, checked.value) : null;
    if (failure === null) {
      this.#answerWhenLed({ account: name, config: checked.value, onDone, isNew: false, near: [] });
    } else {
      onDone(failure, null);
    }
  }

  deleteStream(account: string, stream: string, onDone: OnApiDone): void {
    const known = this.#find(account, stream);
    if (known === null) {
      const sole = this.#soles.serving(account, stream);
      if (sole === null) {
        onDone(apiErrors.streamNotFound);
      } else {
        this.#hosting.erase(sole.id, () => onDone(null));
      }
      return;
    }
    this.#requests.deleteStream(known.placed.stream, onDone);
  }

  alternates(account: string, stream: string): readonly StreamAlternate[] {
    return alternatesOf(this.#service.meta.state, this.#streams.values(), account, stream);
  }

  // --- what the meta group has

  get #streams(): ReadonlyMap<string, KnownStream> {
    return this.#known.in(this.#service.meta.state);
  }

  #find(account: string, stream: string): KnownStream | null {
    const placed = this.#service.meta.state?.find(account, stream);
    return placed === undefined ? null : knownStream(placed);
  }

  /** Its group, if it is led here. */
  #leading({ placed }: KnownStream): ReplicaGroup | null {
    const group = this.#service.replicator.group(placed.stream.group);
    return group !== undefined && this.#hosting.get(group.id)?.replicated.isLeading === true
      ? group
      : null;
  }

  #onChanged(): void {
    this.#hosting?.note(this.#known.changed(this.#service.meta.state));
    this.#hosting?.endErased(this.#service.replicator.peer);
    this.#requests?.changed();
    this.#lookSoon();
  }

  /** Not in the middle of what a group does. */
  #lookSoon(): void {
    if (!this.#isLookDue) {
      this.#isLookDue = true;
      this.#deps.storage.timers.endOfTurn(() => {
        this.#isLookDue = false;
        this.#look();
      });
    }
  }

  /** Something that orders may wait for is done. */
  #lookAgain(): void {
    this.#service.lookSoon();
    this.#lookSoon();
  }

  #look(): void {
    const news = this.#hosting.takeNews();
    this.#requests.advisories.look(news);
    const { meta, replicator } = this.#service;
    if (this.#soles.isAnyOpen) {
      this.#soles.tend();
    }
    if (meta.isLeading && meta.state?.servers.has(replicator.peer)) {
      this.#becomeReady();
      this.#placeAsked();
    }
    for (const replica of news) {
      const { account, name } = replica.hosted.access;
      follow(replica, this.#find(account, name));
    }
    this.#answerAsked();
  }

  /** Who was asked before there was somebody to decide has not done it. */
  #placeAsked(): void {
    for (const asked of this.#asked) {
      const { account, config, near } = asked;
      if (asked.isNew && this.#find(account, config.name) === null) {
        const failure = this.#placement.place(account, config, near, this.#isGathering);
        asked.isNew = failure !== null;
        if (failure !== null && !this.#isGathering) {
          this.#settled(asked);
          asked.onDone(failure, null);
        }
      }
    }
  }

  // --- streams are made and changed

  #checked(
    name: string,
    wanted: StreamConfig,
    isPedantic: boolean,
    known: KnownStream | null,
  ): Result<StreamConfig, ApiError> {
    const account = this.#deps.account(name);
    return account === null
      ? refused(apiErrors.notEnabledForAccount)
      : checkedInCluster(account, this.streamsOf(name), { wanted, isPedantic, known });
  }

  #answerWhenLed(wish: Omit<Asked, "timer">): void {
    const { timers } = this.#deps.storage;
    const timer = timers.after(answerMillis, () => {
      this.#asked = this.#asked.filter((one) => one !== asked);
      wish.onDone(null, null);
    });
    const asked: Asked = { ...wish, timer };
    this.#asked.push(asked);
    this.#answerAsked();
  }

  /** Who asked for a stream that is so now hears it. */
  #answerAsked(): void {
    for (const asked of this.#asked) {
      const known = meantBy(asked, this.#find(asked.account, asked.config.name));
      const hosted = known && this.#served(known);
      if (hosted) {
        this.#settled(asked);
        hosted.stream?.whenDurable((failure) =>
          asked.onDone(failure, failure === null ? hosted : null),
        );
      } else if (known && this.#isServedElsewhere(known)) {
        this.#settled(asked);
        asked.onDone(null, null);
      }
    }
  }

  #settled(asked: Asked): void {
    this.#asked = this.#asked.filter((one) => one !== asked);
    asked.timer[Symbol.dispose]();
  }

  /** Who serves it has been asked, too. */
  #isServedElsewhere({ placed }: KnownStream): boolean {
    const group = this.#service.replicator.group(placed.stream.group);
    return group !== undefined && group.leader.length > 0 && group.leader !== group.id;
  }

  /** What serves it here, as the meta group has it. */
  #served(known: KnownStream): AccountStream | null {
    const { account, name, group, description } = known.placed.stream;
    const sole: SoleReplica | null = this.#soles.serving(account, name);
    if (sole !== null) {
      return sole.description === description ? sole.hosted : null;
    }
    const led = this.#leading(known);
    return (led?.name === group && this.#hosting.get(led.id)?.hosted) || null;
  }
}
