// Finds the streams that have several replicas on one host, although placement could move one of
// them to another host. It runs on the meta leader, which knows the servers that are online.

import { type PeerId, peerOf } from "../../replication/replica-id.ts";
import type { SharedHost } from "../api/cluster-status.ts";
import type { MetaState } from "../meta-group/meta-state.ts";
import { hostCount, hostsOf } from "../meta-group/server-hosts.ts";
import { ServerLoads } from "../meta-group/server-loads.ts";
import type { ControlDeps } from "./cluster-deps.ts";
import type { DecodedStream } from "./cluster-streams.ts";
import type { StreamPlacement } from "./stream-placement.ts";

type Hosts = ReadonlyMap<PeerId, string>;

/** Like `hostsOf`, for the servers of all clusters. */
export function clusterHosts({ servers }: MetaState): Hosts {
  const clusters = Map.groupBy(servers.values(), ({ cluster }) => cluster);
  return new Map([...clusters.values()].flatMap((members) => [...hostsOf(members)]));
}

/** Null marks a point at which the work may pause. */
export function* sharedHosts(
  { meta, streams }: Pick<ControlDeps, "meta" | "streams">,
  placement: StreamPlacement,
): Iterable<SharedHost | null> {
  const { state } = meta;
  if (state === null || !meta.isLeading) {
    return;
  }
  const hosts = clusterHosts(state);
  const count = hostCount(hosts, [...hosts.keys()]);
  if (count === 1 || count === hosts.size) {
    return;
  }
  const loads = new ServerLoads(state.loads);
  const nameOf = (peer: PeerId): string => state.servers.get(peer)?.name ?? "";
  const examine = (known: DecodedStream): SharedHost | null => {
    const { stream, replicas, origin } = known.placed;
    const peers = replicas.map(peerOf);
    const sharing = [...Map.groupBy(peers, (peer) => hosts.get(peer) ?? peer).values()].find(
      (group) => group.length > 1,
    );
    const moved = sharing?.at(-1);
    if (sharing === undefined || moved === undefined || origin !== null) {
      return null;
    }
    const staying = peers.filter((peer) => peer !== moved);
    const better = placement.preview(known, { staying, excluded: [moved], loads })?.map(peerOf);
    const target = better?.at(-1);
    if (target === undefined || hostCount(hosts, [...staying, target]) <= hostCount(hosts, peers)) {
      return null;
    }
    const { account, name } = stream;
    const servers = sharing.map(nameOf);
    return { account, name, replicas: peers.length, servers, spare: nameOf(target) };
  };
  for (const known of streams().values()) {
    yield examine(known);
  }
}
