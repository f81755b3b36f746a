// Assembles the JetStream parts of a clustered server: the meta group, the local replicas, the stream catalog and request dispatch.

import type { AccountAssets } from "./account/account-assets.ts";
import { sameStreamConfig } from "./account/account-checks.ts";
import type { AccountDeps, AssetFailure } from "./account/account-deps.ts";
import type { AccountStream } from "./account/account-stream.ts";
import type { AccountClient } from "./account-client.ts";
import type { ApiContext } from "./api/api-context.ts";
import type { ClusterStatus } from "./api/cluster-status.ts";
import type { ApiOperation, Execute } from "./api/request-dispatch.ts";
import { MetaCatalog } from "./catalog/meta-catalog.ts";
import { ClusterService } from "./cluster/cluster-service.ts";
import { ClusterDispatch } from "./cluster-dispatch.ts";
import type { ClusterParts } from "./cluster-parts.ts";
import { ClusterRequests } from "./cluster-requests.ts";
import { ClusterRestores } from "./cluster-restores.ts";
import { type KnownStream, StreamIndex } from "./cluster-streams.ts";
import { follow, laterHost, ReplicaHosting } from "./replica-hosting.ts";
import { ReplicaMarks } from "./replica-marks.ts";
import { RequestRouting } from "./request-routing.ts";
import { SoleReplicas } from "./sole-replicas.ts";
import type { FoundStream } from "./store/stores.ts";
import { StreamPlacement } from "./stream-placement.ts";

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
  readonly context: () => ApiContext;
  readonly execute: Execute<ApiOperation>;
  readonly wantTurnEnd: () => void;
  /** Requests that wait. */
  readonly waiting: () => { readonly requests: number; readonly infos: number };
}

export class EngineCluster {
  readonly catalog: MetaCatalog;
  readonly dispatch: ClusterDispatch;
  readonly #deps: EngineClusterDeps;
  readonly #service: ClusterService;
  readonly #placement: StreamPlacement;
  readonly #requests: ClusterRequests;
  readonly #marks: ReplicaMarks;
  readonly #soles: SoleReplicas;
  #ticker: Disposable | null = null;
  #onReady: (() => void) | null = null;
  readonly #hosting: ReplicaHosting;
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
      handOver: (replica, to) => this.#hosting.handOver(replica, to),
      replicas: () => this.#hosting.all,
    });
    const routing = new RequestRouting({
      meta,
      replicator,
      linked: deps.linked,
      isUnreplicatedHere: isSoleHere,
    });
    this.dispatch = this.#makeDispatch(routing);
    this.catalog = this.#makeCatalog(routing);
  }

  #makeDispatch(routing: RequestRouting): ClusterDispatch {
    const { storage, systemClient, serverName, serverId, accountDeps, execute } = this.#deps;
    return new ClusterDispatch({
      clock: storage.clock,
      timers: storage.timers,
      systemClient,
      self: this.#service.replicator.peer,
      serverName,
      serverId,
      tokenOf: (name) => accountDeps.hashOf(`${accountDeps.settings.domain} ${name}`),
      routing,
      execute: ({ operation, ...request }, execution) =>
        operation.kind === "api"
          ? execute({ ...request, operation }, execution)
          : this.catalog.execute({ ...request, operation }, execution),
    });
  }

  #makeCatalog(routing: RequestRouting): MetaCatalog {
    const { storage, systemClient, serverName, context, account, others } = this.#deps;
    const { meta } = this.#service;
    return new MetaCatalog({
      context,
      account,
      meta,
      streams: () => this.#streams,
      local: {
        unreplicated: (name, stream) => this.#soles.serving(name, stream)?.hosted ?? null,
        configured: (known) => this.#configured(known),
        eraseUnassigned: (name, stream, onDone) => {
          const sole = this.#soles.serving(name, stream);
          if (sole !== null) {
            this.#hosting.erase(sole.id, onDone);
          }
          return sole !== null;
        },
      },
      placement: this.#placement,
      restores: new ClusterRestores({
        timers: storage.timers,
        systemClient,
        serverName,
        account,
        clusterFor: (config, near) => this.#placement.clusterFor(config, near),
        isFree: (name, stream) => this.#soles.isFree(name, stream),
        adopt: (assets, hosted) => this.adopt(assets, hosted),
      }),
      requests: this.#requests,
      routing,
      dispatch: this.dispatch,
      isGathering: () => others()?.some((peer) => meta.state?.servers.has(peer) !== true) === true,
    });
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
    this.dispatch.start();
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
    this.dispatch[Symbol.dispose]();
    await this.#service.stop();
  }

  turnEnded(): void {
    this.#service.replicator.endTurn(() => this.#hosting.turnEnded());
  }

  // --- what the meta group has

  get #streams(): ReadonlyMap<string, KnownStream> {
    return this.#known.in(this.#service.meta.state);
  }

  #onChanged(): void {
    this.#hosting?.note(this.#known.changed(this.#service.meta.state));
    this.#hosting?.endErased(this.#service.replicator.peer);
    this.#requests?.administration.changed();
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
    }
    for (const replica of news) {
      const { account, name } = replica.hosted.access;
      follow(replica, this.#streams.get(`${account} ${name}`) ?? null);
    }
    this.catalog.metaChanged();
    this.dispatch.retryNow();
  }

  /** The stream, if this server leads it and has begun to apply the configuration that the meta group has. */
  #configured({ placed, config }: KnownStream): AccountStream | null {
    const { account, name, group, description } = placed.stream;
    const sole = this.#soles.serving(account, name);
    if (sole !== null) {
      return sole.description === description ? sole.hosted : null;
    }
    const id = this.#service.replicator.group(group)?.id;
    const replica = id === undefined ? undefined : this.#hosting.get(id);
    return replica?.replicated.isLeading && sameStreamConfig(replica.hosted.access.config, config)
      ? replica.hosted
      : null;
  }
}
