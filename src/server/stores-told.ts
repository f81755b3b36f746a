// What a server tells others of its streams before they are linked, and whom it waits for before the first streams of all of them
// are made: those of its cluster, of every other cluster that it is configured to know, and of a hub that it may extend.

import type { LinkInfo } from "../links/link-info.ts";
import type { PeerId } from "../replication/replica-id.ts";
import { insistsOnHub } from "./hub-extension.ts";
import type { BesideStores } from "./jetstream-service.ts";
import { hasReplicas } from "./jetstream-settings.ts";
import type { Server } from "./server.ts";

export type StoresTold = Pick<LinkInfo, "jetstream" | "hasReplicas" | "peer" | "streamGroup">;

export function storesOf({ jetStream }: Server): StoresTold {
  const { engine } = jetStream;
  const { peer, group } = engine?.cluster?.identity ?? { peer: "", group: "" };
  return {
    ...{ jetstream: engine !== null, hasReplicas: jetStream.hasReplicas },
    ...{ peer, streamGroup: group },
  };
}

/** All other servers with streams, by whom of them can be reached; null: somebody is missing. */
function othersAmong(server: Server, reached: readonly PeerId[]): readonly PeerId[] | null {
  const linked = [...server.cluster.mesh.servers, ...server.gateways.mesh.outbound];
  const isKnown = linked.every(({ info: { peer } }) => peer === "" || isIn(reached, peer));
  return isKnown && unanswered(server).length === 0 ? reached : null;
}

/** What JetStream asks of the links to other servers, which are made after it. */
export function storesBeside(server: Server): BesideStores {
  // Remotes may change by a reload; whether streams belong to a cluster may not.
  const isBelowHub = insistsOnHub(server.options, server.accounts);
  return {
    hasReplicas: () => hasReplicas(server.options, server.accounts, isBelowHub),
    mayDecide: (cluster) =>
      cluster === server.clusterName.text || server.gateways.mesh.sharesStreams(cluster),
    others: (reached) => othersAmong(server, reached),
    unanswered: () => unanswered(server),
    hasStreams: (serverName) =>
      [...server.cluster.mesh.servers, ...server.gateways.mesh.outbound].some(
        ({ info }) => info.hasReplicas && info.serverName === serverName,
      ),
    flushLinksTo: (serverName, onFlushed) => flushLinksTo(server, serverName, onFlushed),
    isNear: (peer) => [...server.cluster.mesh.servers].some(({ info }) => info.peer === peer),
  };
}

/** Covers the links on which that server is told of interest. If there are none, it calls back at once. */
function flushLinksTo(server: Server, serverName: string, onFlushed: () => void): void {
  const { cluster, gateways, leafnodes } = server;
  const links = [
    ...cluster.mesh.routes,
    ...gateways.mesh.inbound,
    ...leafnodes.leafnodes.joined,
  ].filter(({ remoteName }) => remoteName === serverName);
  let left = links.length + 1;
  const countDown = (): void => {
    left -= 1;
    if (left === 0) {
      onFlushed();
    }
  };
  for (const link of links) {
    link.flush(countDown);
  }
  countDown();
}

function isIn(reached: readonly string[], peer: string): boolean {
  return reached.includes(peer);
}

/** Addresses where others may be. A cluster that is cut off might found one of its own. */
function unanswered({ cluster, gateways, leafnodes }: Server): readonly string[] {
  return [...cluster.unanswered, ...gateways.mesh.unreached, ...leafnodes.awaitedHubs];
}
