// Builds the parts of a clustered server that face operators: administration, status, advisories and account usage.

import type { ReplicaId } from "../replication/replica-id.ts";
import type { AccountAssets } from "./account/account-assets.ts";
import type { AccountDeps } from "./account/account-deps.ts";
import type { AccountClient } from "./account-client.ts";
import { Advisories } from "./advisories.ts";
import type { ClusterService } from "./cluster/cluster-service.ts";
import { ClusterAdministration } from "./cluster-administration.ts";
import { type AnnouncedReplica, ClusterAdvisories } from "./cluster-advisories.ts";
import type { KnownStream } from "./cluster-streams.ts";
import { ClusterUsage } from "./cluster-usage.ts";
import { ClusterView } from "./cluster-view.ts";
import type { StreamAccess } from "./stream/stream-access.ts";
import type { StreamPlacement } from "./stream-placement.ts";

export interface ClusterRequestsDeps {
  readonly service: ClusterService;
  readonly placement: StreamPlacement;
  readonly accountDeps: AccountDeps;
  readonly serverName: string;
  readonly serverId: string;
  readonly clusterName: () => string;
  readonly systemAccount: string;
  readonly systemClient: AccountClient;
  readonly accounts: () => Iterable<AccountAssets>;
  readonly advisoriesOf: (account: string) => Advisories | null;
  /** By account and name. */
  readonly streams: () => ReadonlyMap<string, KnownStream>;
  /** The stream runs here without a log. */
  readonly isSoleHere: (account: string, stream: string) => boolean;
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

  constructor(deps: ClusterRequestsDeps) {
    const { service, placement, accountDeps, systemClient, streams, isSoleHere } = deps;
    const { meta, replicator } = service;
    const { clock, timers, log, newId } = accountDeps;
    const domain = (): string => accountDeps.settings.domain;
    const groups = { meta, replicator };
    const names = { serverName: deps.serverName, clusterName: deps.clusterName };
    const hashOf = (name: string): string => accountDeps.hashOf(name);
    this.#deps = deps;
    this.administration = new ClusterAdministration({
      ...{ ...groups, timers, random: accountDeps.random, placement, streams, hashOf },
      handOver: deps.handOver,
      onRescued: (quorum) => this.advisories.rescued(quorum),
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
}
