// Recognises and counts races of pull requests that docs/internals/failover-races.md accepts.

import { domainQueue } from "../../../../src/jetstream/api/domain-subjects.ts";
import type { LeafnodeSession } from "../../../../src/links/leafnode/leafnode-session.ts";
import type { StreamCluster } from "./stream-cluster.ts";

/** A leaf node must have replaced a lost link within this time. */
const maxRelinkMillis = 1000;

export function countRace(name: string): void {
  process.stderr.write(`accepted race: ${name}\n`);
}

function linksOf(cluster: StreamCluster, at: number): readonly LeafnodeSession[] {
  const links = [...(cluster.server(at)?.leafnodes.leafnodes.joined ?? [])];
  return links.filter(({ account }) => account?.name === "$G");
}

/**
 * The servers of a hub H that shares the JetStream, and reach this leaf server only over a route.
 */
export function indirectHubsOf(cluster: StreamCluster, leaf: number): readonly number[] {
  return cluster.alive.filter((at) => {
    const { clusterName, jetStream } = cluster.options(at);
    return (
      clusterName === "H" &&
      !jetStream.domain &&
      linksOf(cluster, at).every(({ remoteName }) => cluster.at(remoteName) !== leaf)
    );
  });
}

/**
 * Whether the server is a leaf node that now knows no way to its hub's JetStream, but soon does
 * again. A request that it gets meanwhile has no responder.
 */
export async function isReplacingLink(cluster: StreamCluster, at: number): Promise<boolean> {
  const { clusterName, jetStream } = cluster.options(at);
  const reachesHub = (): boolean => {
    const broker = cluster.server(at)?.broker;
    if (!jetStream.domain) {
      return linksOf(cluster, at).some(
        ({ connection }) => broker?.fabric.slotCounters(connection.slot).subscriptions !== 0,
      );
    }
    const pulls = "$JS.C.API.CONSUMER.MSG.NEXT.>";
    return broker?.fabric.hasListener(broker.globalAccount.index, pulls, domainQueue) ?? false;
  };
  if ((jetStream.domain || clusterName) !== "L" || reachesHub()) {
    return false;
  }
  await cluster.pause(maxRelinkMillis);
  return reachesHub();
}
