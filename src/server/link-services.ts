// Connects routes, gateways and leaf nodes (src/links/) to the other modules of the server, and
// gives each the lifecycle of a service. A server loads this file only if its configuration has
// links.

import { messageOf } from "../base/server-error.ts";
import { listenError } from "../base/start-error.ts";
import { relayedRequests } from "../jetstream/public/api-routing.ts";
import { Cluster } from "../links/cluster.ts";
import { Gateways } from "../links/gateways.ts";
import { LeafnodeService } from "../links/leafnode-service.ts";
import { flushAll } from "../links/link-session.ts";
import { PeerIdentities } from "../links/peer-identities.ts";
import { UnsupportedPeers } from "../links/unsupported-peers.ts";
import type { JetStreamInfo } from "../protocol/server-info.ts";
import type { PeerId } from "../replication/replica-id.ts";
import { websocketDialling } from "../websocket/websocket-dialling.ts";
import type { AccountSource } from "./account-source.ts";
import type { ClientInfoService } from "./client-info.ts";
import { HoldingService } from "./holding-service.ts";
import type { JetStreamService } from "./jetstream-service.ts";
import { maybeShared } from "./jetstream-settings.ts";
import type { ServerParts, Service } from "./service.ts";
import { ShutdownDrain, type ShutdownDrainDeps } from "./shutdown-drain.ts";
import type { SystemService } from "./system-service.ts";

/**
 * Size limit of a compressed WebSocket message from a hub, which must be buffered whole before it
 * can be read.
 */
const maxCompressedBytes = 64 * 1024 * 1024;

/**
 * `options`, `system` and the links are read on each use: the first changes, and the others are
 * created later.
 */
export interface LinkDeps extends ServerParts {
  readonly accountSource: AccountSource;
  readonly clientInfo: ClientInfoService;
  readonly jetStream: JetStreamService;
  readonly identities: PeerIdentities;
  readonly cluster: Cluster;
  readonly holding: HoldingService;
  readonly mqtt: ShutdownDrainDeps["mqtt"];
  readonly gateways: Gateways;
  readonly leafnodes: LeafnodeService;
  readonly system: SystemService | null;
  jetStreamInfo(): JetStreamInfo;
}

export class Links {
  readonly holding: HoldingService;
  readonly unsupported: UnsupportedPeers;
  readonly identities: PeerIdentities;
  readonly gateways: Gateways;
  readonly cluster: Cluster;
  readonly leafnodes: LeafnodeService;
  readonly drain: ShutdownDrain;
  readonly routeService: Service;
  readonly gatewayService: Service;

  constructor(deps: LinkDeps, onJetStreamStopped: () => void) {
    this.holding = new HoldingService(deps);
    this.unsupported = new UnsupportedPeers({
      clock: deps.host.clock,
      routedCount: () => [...this.cluster.mesh.servers].length,
    });
    this.identities = openIdentities(deps, this.unsupported, onJetStreamStopped);
    this.gateways = new Gateways(deps, this.identities);
    this.cluster = openCluster(deps, this.gateways, this.identities);
    this.leafnodes = openLeafnodes(deps, this.cluster, this.unsupported);
    this.drain = new ShutdownDrain(deps);
    this.routeService = routeService(this.cluster);
    this.gatewayService = gatewayService(this.gateways);
    deps.clusterName.onChanged = (former): void => {
      deps.clientInfo.broadcast();
      this.leafnodes.onClusterRenamed(former);
    };
  }

  onJetStreamChanged(): void {
    this.cluster.mesh.checkStoreConflicts();
    this.gateways.mesh.checkStoreConflicts();
    this.leafnodes.onGroupChanged();
  }

  /**
   * Closes the links to a JetStream server whose heartbeat has a protocol level that is too low.
   * Leaf node links carry no peer ID, so they are found by the `name` that the meta group lists.
   */
  refuseUnsupported(peer: PeerId, name: string | undefined): void {
    const { cluster, gateways, leafnodes } = this;
    const meshed = [...cluster.mesh.routes, ...gateways.mesh.inbound, ...gateways.mesh.outbound];
    const links = [
      ...meshed.filter(({ info }) => info.peer === peer),
      ...[...leafnodes.leafnodes.joined].filter(
        ({ remoteName, extension }) => remoteName === name && extension === "extended",
      ),
    ];
    for (const link of links) {
      this.unsupported.refuse(link, { serverId: link.remoteId, serverName: link.remoteName });
    }
  }

  /**
   * Flushes the links on which interest is advertised to the named server. If there are none, it
   * calls back at once.
   */
  flushTo(serverName: string, onFlushed: () => void): void {
    const links = [
      ...this.cluster.mesh.routes,
      ...this.gateways.mesh.inbound,
      ...this.leafnodes.leafnodes.joined,
    ].filter(({ remoteName }) => remoteName === serverName);
    flushAll(links, onFlushed);
  }
}

/** `onChanged` is called when JetStream has stopped. */
function openIdentities(
  deps: LinkDeps,
  unsupported: UnsupportedPeers,
  onChanged: () => void,
): PeerIdentities {
  const { name, host, broker, jetStream } = deps;
  return new PeerIdentities({
    serverName: name,
    isNamed: name !== deps.id,
    clock: host.clock,
    broker,
    registry: () => jetStream.engine?.cluster ?? null,
    pausedPeer: () => jetStream.pausedPeer,
    unsupported,
    withdraw: (reason) => {
      host.log.error(
        `JetStream being DISABLED, ${reason}: its files are kept; if they are the newer ones, stop the other server and restart this one; otherwise restart this server with an empty store_dir and a name of its own`,
      );
      void jetStream.stop()?.then(() => {
        deps.identities.closeLinks();
        onChanged();
      });
    },
  });
}

function openCluster(deps: LinkDeps, gateways: Gateways, identities: PeerIdentities): Cluster {
  const { host, broker, accounts, accountSource, tls, clientInfo } = deps;
  return new Cluster({
    id: deps.id,
    host,
    broker,
    accounts,
    name: deps.clusterName,
    tls,
    options: () => deps.options,
    serverInfo: () => clientInfo.current(),
    ownUrls: () => clientInfo.ownUrls(),
    wantAccount: (name) => accountSource.prefetch(name),
    leafnodeUrls: () => deps.leafnodes.advertisedUrls,
    onServersChanged: () => {
      deps.system?.announce();
      deps.leafnodes.advertiseUrls();
    },
    onServerLost: (serverId) => deps.system?.onServerLost(serverId),
    isJetStreamMember: () => isJetStreamMember(deps),
    onImportGroupRenamed: (isNew) => deps.leafnodes.onImportGroupRenamed(isNew),
    onChanged: () => clientInfo.broadcast(),
    gateways,
    identities,
    stores: () => deps.jetStreamInfo(),
  });
}

/** A seed server has no configured routes, and knows the others only from its meta group. */
function isJetStreamMember({ options, jetStream }: LinkDeps): boolean {
  const hasRoutes = (options.cluster?.routes.length ?? 0) > 0;
  const voters = jetStream.engine?.cluster?.metaVoterCount ?? 0;
  return jetStream.hasReplicas && (hasRoutes || voters > 1);
}

function openLeafnodes(
  deps: LinkDeps,
  cluster: Cluster,
  unsupported: UnsupportedPeers,
): LeafnodeService {
  const { id, name, host, broker, accounts, tls, clusterName, jetStream } = deps;
  return new LeafnodeService({
    id,
    name,
    host,
    broker,
    accounts,
    tls,
    clusterName,
    cluster,
    unsupported,
    options: () => deps.options,
    jetStream: {
      isEnabled: () => jetStream.engine !== null,
      isClustered: () => jetStream.hasReplicas,
      metaGroup: () => jetStream.engine?.cluster?.identity.presentGroup ?? "",
      dissolvedGroups: () => jetStream.engine?.cluster?.identity.dissolvedGroups ?? [],
      onRivalHub: (hub) => jetStream.engine?.cluster?.meetHub(hub),
      maybeShared: () => maybeShared(deps.options),
      relayedRequests,
      onHubLost: (account) => jetStream.engine?.unlinked(account),
    },
    websocketUrls: () => deps.clientInfo.ownUrls().websockets,
    overWebsocket: (network, remote) =>
      websocketDialling(network, host.websockets, remote, () => maxCompressedBytes),
    prefetchAccount: (account) => deps.accountSource.prefetch(account),
    onJoined: (record) => {
      jetStream.engine?.linked(record.account);
      deps.system?.events.onConnected(record);
      if (record.account === accounts.system?.name) {
        deps.system?.syncJwts();
      }
      if (deps.options.gateway !== null) {
        deps.system?.counts.announceLeafnode(record.account);
      }
    },
    onLeft: (record) => deps.system?.events.onDisconnected(record),
    onRefused: (...failure) => deps.system?.events.onAuthenticationFailed(...failure),
  });
}

function routeService(cluster: Cluster): Service {
  return {
    start: () => {
      try {
        cluster.start();
      } catch (failure) {
        const message = `Error listening on router port: ${cluster.port} - ${messageOf(failure)}`;
        throw listenError(message, failure);
      }
    },
    reload: (change) => {
      if (change.kind === "cluster") {
        cluster.applyOptions(change.old);
      } else if (change.kind === "routes") {
        cluster.applyRoutes(change.added, change.removed);
      } else if (change.kind === "authorization" || change.kind === "accounts") {
        // Whether a route needs a login can depend on whether clients do.
        cluster.reauthenticate();
      }
    },
    drain: () => cluster.mesh.leave(),
    leave: () => cluster.mesh.leave(),
    stop: () => cluster.stop(),
  };
}

function gatewayService(gateways: Gateways): Service {
  return {
    start: () => gateways.start(),
    reload: ({ kind }) => {
      if (kind === "gateway-tls") {
        gateways.reauthenticate();
      }
    },
    leave: () => gateways.stopAccepting(),
    stop: () => gateways[Symbol.dispose](),
  };
}
