// Servers that lost their disk and came back: under the name of before, and as another one to all groups. What was theirs is theirs again,
// and the one of before, which nobody will ever hear of, counts no more.

import type { IntegerSource } from "../../../base/ids.ts";
import type { ReplicaGroup } from "../../../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../../replication/replica-id.ts";
import type { MetaEntry } from "./meta-entry.ts";
import type { MetaState } from "./meta-state.ts";

/** By whom of before: who has the name now. */
export function returnedServers(
  { servers }: MetaState,
  isSilent: (peer: PeerId) => boolean,
): ReadonlyMap<PeerId, PeerId> {
  const alive = new Map(
    [...servers.values()]
      .filter(({ peer }) => !isSilent(peer))
      .map(({ name, peer }) => [name, peer]),
  );
  const returned = new Map<PeerId, PeerId>();
  for (const { name, peer } of servers.values()) {
    const now = alive.get(name);
    if (isSilent(peer) && now !== undefined) {
      returned.set(peer, now);
    }
  }
  return returned;
}

/** One step: first the replicas of streams, then its vote in the meta group, then its name. */
export function giveBack(
  [before, now]: readonly [PeerId, PeerId],
  state: MetaState,
  group: ReplicaGroup,
  draw: IntegerSource,
): readonly MetaEntry[] {
  const isOld = (replica: ReplicaId): boolean => peerOf(replica) === before;
  const moved = [...state.streams.values()].filter(({ replicas }) => replicas.some(isOld));
  if (moved.length > 0) {
    return moved.map(({ stream, replicas }) => {
      const peers = replicas.map((replica) => (isOld(replica) ? now : peerOf(replica)));
      return {
        kind: "replicas",
        group: stream.group,
        replicas: state.replicasAt(stream.group, [...new Set(peers)], draw),
        avoided: [],
      };
    });
  }
  const { voters, learners } = group.members;
  if ([...voters, ...learners].some(isOld)) {
    if (!voters.some(isOld) || voters.some((voter) => peerOf(voter) === now)) {
      const isStaying = (replica: ReplicaId): boolean => !isOld(replica);
      group.changeMembers(voters.filter(isStaying), learners.filter(isStaying));
    }
    return [];
  }
  const isStillCounted = [...state.streams.values()].some(({ leaving }) => leaving.some(isOld));
  return isStillCounted ? [] : [{ kind: "serverGone", peer: before }];
}
