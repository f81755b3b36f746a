// What a server says as a part of its cluster, beside what its streams say: which requests it answers, what administrators want done,
// what pages show, and what is announced.

import type { PeerId, ReplicaId } from "../replication/replica-id.ts";
import type { AccountAssets } from "./account/account-assets.ts";
import type { AccountDeps } from "./account/account-deps.ts";
import type { AccountClient } from "./account-client.ts";
import { Advisories } from "./advisories.ts";
import type { ApiDuty, AskedRequest, OnApiDone } from "./api/api-context.ts";
import { apiErrors } from "./api-error.ts";
import type { ClusterService } from "./cluster/cluster-service.ts";
import type { MetaStream } from "./cluster/meta/meta-entry.ts";
import { ClusterAdministration } from "./cluster-administration.ts";
import { type AnnouncedReplica, ClusterAdvisories } from "./cluster-advisories.ts";
import type { KnownStream } from "./cluster-streams.ts";
import { ClusterUsage } from "./cluster-usage.ts";
import { ClusterView } from "./cluster-view.ts";
import { RequestDuties } from "./request-duties.ts";
import type { StreamAccess } from "./stream/stream-access.ts";
import type { StreamPlacement } from "./stream-placement.ts";

/** For others to hear of a deletion; one that hangs is not waited for any longer. */
const knownCheckMillis = 2;
const knownTriesMost = 250;

export interface ClusterRequestsDeps {
  readonly service: ClusterService;
  readonly placement: StreamPlacement;
  readonly accountDeps: AccountDeps;
  readonly serverName: string;
  readonly serverId: string;
  readonly clusterName: () => string;
  /** Of this name another server of the cluster has streams, too. */
  readonly hasStreams: (serverName: string) => boolean;
  readonly linked: () => readonly PeerId[];
  readonly systemAccount: string;
  readonly systemClient: AccountClient;
  readonly accounts: () => Iterable<AccountAssets>;
  readonly advisoriesOf: (account: string) => Advisories | null;
  /** By account and name. */
  readonly streams: () => ReadonlyMap<string, KnownStream>;
  /** The stream runs here without a log. */
  readonly isSoleHere: (account: string, stream: string) => boolean;
  readonly isLedHere: (stream: KnownStream) => boolean;
  readonly deleteStream: (account: string, stream: string) => void;
  readonly handOver: (replica: ReplicaId, to?: ReplicaId) => boolean;
  /** Streams with a log here. */
  readonly replicas: () => Iterable<AnnouncedReplica>;
  /** Requests that wait. */
  readonly waiting: () => { readonly requests: number; readonly infos: number };
}

export class ClusterRequests implements Disposable {
  readonly administration: ClusterAdministration;
  readonly view: ClusterView;
  readonly advisories: ClusterAdvisories;
  readonly usage: ClusterUsage;
  readonly #deps: ClusterRequestsDeps;
  readonly #duties: RequestDuties;
  #deletions: { readonly stream: MetaStream; readonly onDone: OnApiDone }[] = [];

  constructor(deps: ClusterRequestsDeps) {
    const { service, placement, accountDeps, systemClient, streams, isSoleHere } = deps;
    const { meta, replicator } = service;
    const { clock, timers, log, newId } = accountDeps;
    const domain = (): string => accountDeps.settings.domain;
    const groups = { meta, replicator };
    const names = { serverName: deps.serverName, clusterName: deps.clusterName };
    const hashOf = (name: string): string => accountDeps.hashOf(name);
    const find = (account: string, stream: string): KnownStream | null =>
      streams().get(`${account} ${stream}`) ?? null;
    this.#deps = deps;
    this.administration = new ClusterAdministration({
      ...{ ...groups, timers, random: accountDeps.random, placement, streams, hashOf },
      deleteStream: (account, stream) => deps.deleteStream(account, stream),
      handOver: deps.handOver,
      onRescued: (quorum) => this.advisories.rescued(quorum),
    });
    this.#duties = new RequestDuties({
      ...{ ...groups, find, serverName: deps.serverName, hasStreams: deps.hasStreams },
      linked: deps.linked,
      isServing: (account, stream) => {
        const known = find(account, stream);
        return isSoleHere(account, stream) || (known !== null && deps.isLedHere(known));
      },
    });
    this.view = new ClusterView({
      ...{ ...groups, ...names, systemAccount: deps.systemAccount, hashOf, streams, isSoleHere },
      waiting: deps.waiting,
    });
    this.advisories = new ClusterAdvisories({
      ...{ ...groups, ...names, log, timers, domain, serverId: deps.serverId, view: this.view },
      system: new Advisories({ accountClient: systemClient, clock, domain: domain(), newId }),
      ofAccount: deps.advisoriesOf,
      replicas: deps.replicas,
    });
    this.usage = new ClusterUsage({
      ...{ timers, meta, self: replicator.peer, systemClient, accounts: deps.accounts },
      isLedHere: (account, stream) => this.view.leads(account, stream),
    });
  }

  [Symbol.dispose](): void {
    this.administration[Symbol.dispose]();
    this.advisories[Symbol.dispose]();
    this.usage[Symbol.dispose]();
  }

  consumersChanged(
    { account, name, config }: StreamAccess,
    change: number,
    consumer: string,
  ): void {
    this.usage.consumersChanged(account, config.replicas, change);
    const { group } = this.#deps.streams().get(`${account} ${name}`)?.placed.stream ?? {};
    const led = group && this.#deps.service.replicator.group(group);
    if (change > 0 && led) {
      this.advisories.consumerLed(led, account, name, consumer);
    }
  }

  dutyOf(request: AskedRequest): ApiDuty {
    return this.#duties.dutyOf(request);
  }

  /** The meta group knows something new, or somebody else decides. */
  changed(): void {
    this.administration.changed();
    const { service, advisoriesOf } = this.#deps;
    const streams = service.meta.state?.streams;
    const done = this.#deletions.filter(({ stream }) => streams?.has(stream.group) === false);
    this.#deletions = this.#deletions.filter((one) => !done.includes(one));
    for (const { stream, onDone } of done) {
      this.#whenKnown(knownTriesMost, () => {
        advisoriesOf(stream.account)?.stream(stream.name, "delete");
        onDone(null);
      });
    }
  }

  /** All servers that are there know what this one does: none of them takes messages for a stream that is deleted. */
  #whenKnown(triesLeft: number, onDone: () => void, index?: number): void {
    const { service, accountDeps } = this.#deps;
    const { group } = service.meta;
    const applied = index ?? group?.applied ?? 0;
    if (triesLeft === 0 || group?.isLeading !== true || group.isAppliedByAll(applied)) {
      onDone();
    } else {
      const again = (): void => this.#whenKnown(triesLeft - 1, onDone, applied);
      accountDeps.timers.after(knownCheckMillis, again);
    }
  }

  /** By whoever decides: all others are silent about it. */
  deleteStream(stream: MetaStream, onDone: OnApiDone): void {
    const { group } = stream;
    if (this.#deps.service.meta.propose({ kind: "streamGone", group })) {
      this.#deletions.push({ stream, onDone });
    } else {
      onDone(apiErrors.clusterNotAvail);
    }
  }
}
