// Recognises and counts races of pull requests that docs/internals/failover-races.md accepts.

import { domainQueue } from "../../../../src/jetstream/api/domain-subjects.ts";
import type { StreamCluster } from "./stream-cluster.ts";

/** A leaf node must have replaced a lost link within this time. */
const maxRelinkMillis = 1000;

export function countRace(name: string): void {
  process.stderr.write(`accepted race: ${name}\n`);
}

/**
 * Whether the server is a leaf node that now knows no way to its hub's domain C, but soon does
 * again. A request that it gets meanwhile has no responder.
 */
export async function isReplacingLink(cluster: StreamCluster, at: number): Promise<boolean> {
  const reachesHub = (): boolean => {
    const broker = cluster.server(at)?.broker;
    const pulls = "$JS.C.API.CONSUMER.MSG.NEXT.>";
    return broker?.fabric.hasListener(broker.globalAccount.index, pulls, domainQueue) ?? false;
  };
  if (cluster.options(at).jetStream.domain !== "L" || reachesHub()) {
    return false;
  }
  await cluster.pause(maxRelinkMillis);
  return reachesHub();
}
