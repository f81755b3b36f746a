// Manages the members of the meta group. A joining server is a learner until it has caught up, and then a voter until it leaves.
// Leaf nodes stay learners, so that the quorum never depends on leaf node connections.

import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import type { MetaEntry } from "./meta-entry.ts";
import type { MetaState } from "./meta-state.ts";

/** A learner becomes a voter once it is fewer than this many entries behind. */
const maxLagEntries = 50;

/** Adds the replica as a learner, which catches up before it may vote. */
export function admit(group: ReplicaGroup, replica: ReplicaId, from: PeerId): void {
  if (peerOf(replica) === from && !isMember(group, replica)) {
    const { voters, learners } = group.members;
    const others = learners.filter((id) => peerOf(id) !== from);
    group.changeMembers(voters, [...others, replica]);
  }
}

/**
 * Makes one caught-up learner a voter. The same membership change removes the voters that the learner's server had before it lost its
 * data, so that a server never has two votes and a dead identity never raises the quorum.
 */
export function promote(
  group: ReplicaGroup,
  { servers }: MetaState,
  mayDecide: (cluster: string) => boolean,
  isSilent: (peer: PeerId) => boolean,
): void {
  const { voters, learners } = group.members;
  for (const id of learners) {
    const server = servers.get(peerOf(id));
    const hasCaughtUp =
      group.matchOf(id) > 0 && group.matchOf(id) + maxLagEntries > group.log.lastIndex;
    if (server === undefined || !mayDecide(server.cluster) || !hasCaughtUp) {
      continue;
    }
    const former = voters.filter((voter) => servers.get(peerOf(voter))?.name === server.name);
    const staying = voters.filter((voter) => !former.includes(voter));
    const areDead = former.every(
      (voter) => peerOf(voter) === server.peer || isSilent(peerOf(voter)),
    );
    const others = learners.filter((one) => one !== id);
    if (areDead && group.changeMembers([...staying, id], others) === null) {
      return;
    }
  }
}

export function isMember({ members }: ReplicaGroup, id: ReplicaId): boolean {
  return [members.voters, members.leaving, members.learners].some((ids) => ids.includes(id));
}

/** Whether a server may report this entry, about itself or a group that it leads. All other entries come from the meta leader. */
export function mayReport(from: PeerId, entry: MetaEntry): boolean {
  switch (entry.kind) {
    case "server":
      return entry.server.peer === from;
    case "erased":
    case "replaced":
      return peerOf(entry.replica) === from;
    case "release":
    case "settled":
      return true;
    case "brought":
      return entry.stream.initialMembers.every((replica) => peerOf(replica) === from);
    default:
      return false;
  }
}

export function isOf(entry: MetaEntry, self: PeerId): boolean {
  return entry.kind === "server" && entry.server.peer === self;
}

export function isDismissal(entry: MetaEntry, self: PeerId): boolean {
  return entry.kind === "serverLeft" && entry.peer === self;
}

/** Removes the members whose servers have left the cluster. */
export function dropLeft(group: ReplicaGroup, hasLeft: (peer: PeerId) => boolean): void {
  const { voters, learners } = group.members;
  const isStaying = (id: ReplicaId): boolean => !hasLeft(peerOf(id));
  if (![...voters, ...learners].every(isStaying)) {
    group.changeMembers(voters.filter(isStaying), learners.filter(isStaying));
  }
}
