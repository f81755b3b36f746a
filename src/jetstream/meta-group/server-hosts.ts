// Determines which servers run on the same host. A server advertises its machine as tags of its
// record in the meta group, which older releases store and ignore.

import type { PeerId } from "../../replication/replica-id.ts";
import type { MetaServer } from "./meta-entry.ts";

const namePrefix = "midge.host:";
const bootPrefix = "midge.boot:";

export interface Machine {
  readonly hostName: string;
  /** The same for all containers of a running kernel; "" or absent if it is unknown. */
  readonly bootId?: string;
}

type TaggedServer = Pick<MetaServer, "peer" | "tags">;

export function hostTags({ hostName, bootId = "" }: Machine): readonly string[] {
  return [`${namePrefix}${hostName}`, ...(bootId === "" ? [] : [`${bootPrefix}${bootId}`])];
}

/**
 * Returns a key for the host of each server of one cluster. The boot ID comes first, because each
 * container has its own host name, and cloned machines often share one. If it tells no servers
 * apart, the names decide. A server that advertises neither counts as a separate host.
 */
export function hostsOf(servers: readonly TaggedServer[]): ReadonlyMap<PeerId, string> {
  const tagOf = ({ tags }: TaggedServer, prefix: string): string | undefined =>
    tags.findLast((tag) => tag.startsWith(prefix));
  const usesBootIds = new Set(servers.flatMap((one) => tagOf(one, bootPrefix) ?? [])).size > 1;
  return new Map(
    servers.map((one) => [
      one.peer,
      (usesBootIds ? tagOf(one, bootPrefix) : undefined) ?? tagOf(one, namePrefix) ?? one.peer,
    ]),
  );
}

/** The number of hosts that these servers run on. */
export function hostCount(hosts: ReadonlyMap<PeerId, string>, peers: readonly PeerId[]): number {
  return new Set(peers.map((peer) => hosts.get(peer) ?? peer)).size;
}
