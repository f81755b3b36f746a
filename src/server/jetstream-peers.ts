// Tells JetStream which other servers it can reach over routes, gateways and leaf node links.

import { hostAndPort } from "../formats/address.ts";
import { RelayedReplies } from "../jetstream/public/api-routing.ts";
import type { Cluster } from "../links/cluster.ts";
import type { Gateways } from "../links/gateways.ts";
import { requiresHub } from "../links/leafnode/hub-extension.ts";
import type { LeafnodeService } from "../links/leafnode-service.ts";
import type { PeerIdentities } from "../links/peer-identities.ts";
import type { PeerId } from "../replication/replica-id.ts";
import { noSlot, type SlotIndex } from "../wasm/fabric-handles.ts";
import type { JetStreamPeers } from "./jetstream-service.ts";
import { hasReplicas } from "./jetstream-settings.ts";
import type { Links } from "./link-services.ts";
import type { ServerParts } from "./service.ts";

/** The dependencies are read on each use, because the links are created after JetStream. */
export interface JetStreamPeersDeps extends ServerParts {
  readonly links: Links | null;
  readonly cluster: Cluster;
  readonly gateways: Gateways;
  readonly identities: PeerIdentities;
  readonly leafnodes: LeafnodeService;
}

export function jetStreamPeers(deps: JetStreamPeersDeps): JetStreamPeers {
  // A reload can change the remotes, but must not change whether JetStream is clustered.
  const isBelowHub = requiresHub(deps.options, deps.accounts);
  return {
    hasReplicas: () => hasReplicas(deps.options, deps.accounts, isBelowHub),
    isVotingCluster: (cluster) =>
      cluster === deps.clusterName.text || deps.gateways.mesh.sharesStreams(cluster),
    others: (reached) => othersAmong(deps, reached),
    unanswered: () => unanswered(deps),
    hasStreams: (serverName) =>
      [...deps.cluster.mesh.servers, ...deps.gateways.mesh.outbound].some(
        ({ info }) => info.hasReplicas && info.serverName === serverName,
      ),
    flushLinksTo: (serverName, onFlushed) =>
      deps.links === null ? onFlushed() : deps.links.flushTo(serverName, onFlushed),
    onDuplicate: (owner) => deps.identities.yieldTo(owner),
    onUnsupportedPeer: (peer, name) => deps.links?.refuseUnsupported(peer, name),
    isNear: (peer) => [...deps.cluster.mesh.servers].some(({ info }) => info.peer === peer),
  };
}

/**
 * Creates the gate that delays the replies to API requests which this server has relayed to
 * another.
 */
export function relayedReplies(deps: JetStreamPeersDeps): RelayedReplies {
  // nats-server keeps the interest in JetStream subjects off the leaf node links of ordinary
  // accounts.
  const isNatsHub = (slot: SlotIndex): boolean =>
    [...(deps.links?.leafnodes.leafnodes.dialled ?? [])].some(
      ({ connection, isHubNatsServer }) => isHubNatsServer && connection.slot === slot,
    );
  const bringsInterest = (origin: SlotIndex): boolean => origin !== noSlot && !isNatsHub(origin);
  return new RelayedReplies({ broker: deps.broker, timers: deps.host.timers, bringsInterest });
}

/**
 * Returns all other JetStream servers, given those that are reachable; null if some server is still
 * missing.
 */
function othersAmong(
  deps: JetStreamPeersDeps,
  reached: readonly PeerId[],
): readonly PeerId[] | null {
  const linked = [...deps.cluster.mesh.servers, ...deps.gateways.mesh.outbound];
  const isKnown = linked.every(
    ({ info: { peer } }) => peer === "" || reached.some((id) => id === peer),
  );
  return isKnown && unanswered(deps).length === 0 ? reached : null;
}

/**
 * Addresses where other servers may be. Bootstrap waits for them, or a partitioned cluster could
 * form its own meta group.
 */
function unanswered({ cluster, gateways, leafnodes }: JetStreamPeersDeps): readonly string[] {
  // A refused copy has stopped its JetStream, but its store belongs to a cluster.
  const refused = [...cluster.mesh.servers]
    .filter(({ info }) => info.isRefusedCopy)
    .map(({ address }) => hostAndPort(address));
  return [...cluster.unanswered, ...refused, ...gateways.mesh.unreached, ...leafnodes.awaitedHubs];
}
