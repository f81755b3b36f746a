// Manages the members of the meta group. A joining server is a learner until it has caught up, and
// then a voter until it leaves. Leaf nodes stay learners, so that the quorum never depends on leaf
// node connections.

import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";
import { encodeMetaEntry, type MetaEntry } from "./meta-entry.ts";
import type { MetaState } from "./meta-state.ts";

/** A learner becomes a voter once it keeps pace or is fewer than this many entries behind. */
const maxLagEntries = 50;

type PendingChange = Extract<MetaEntry, { readonly kind: "replicas" | "replaced" }>;
type Proposing = Pick<ReplicaGroup, "propose" | "applied" | "term">;

/** Adds the replica as a learner, which catches up before it may vote. */
export function admit(group: ReplicaGroup, replica: ReplicaId, from: PeerId): void {
  if (peerOf(replica) === from && !isMember(group, replica)) {
    const { voters, learners } = group.members;
    const others = learners.filter((id) => peerOf(id) !== from);
    group.changeMembers(voters, [...others, replica]);
  }
}

/**
 * Whether a learner of any group has caught up enough to become a voter. A distant learner of a
 * busy group always lacks the many entries that are in flight.
 */
export function isPromotable(group: ReplicaGroup, id: ReplicaId): boolean {
  return (
    group.matchOf(id) > Math.max(0, group.log.lastIndex - maxLagEntries) ||
    group.followers?.keepsPace(id) === true
  );
}

/**
 * Makes one caught-up learner a voter. The same membership change removes the voters that the
 * learner's server had before it lost its data, so that a server never has two votes and a dead
 * identity never raises the quorum.
 */
export function promote(
  group: ReplicaGroup,
  { servers, leaving }: MetaState,
  isVotingCluster: (cluster: string) => boolean,
  isSilent: (peer: PeerId) => boolean,
): void {
  const { voters, learners } = group.members;
  for (const id of learners.filter((one) => !leaving.has(peerOf(one)))) {
    const server = servers.get(peerOf(id));
    if (server === undefined || !isVotingCluster(server.cluster) || !isPromotable(group, id)) {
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

/**
 * Makes learners of the servers that are being removed. The change may need their votes, so they
 * keep running until it is committed.
 */
export function demoteLeaving(group: ReplicaGroup, { leaving }: MetaState): void {
  const { voters, learners } = group.members;
  const demoted = voters.filter((id) => leaving.has(peerOf(id)));
  if (demoted.length > 0) {
    group.changeMembers(
      voters.filter((id) => !demoted.includes(id)),
      [...learners, ...demoted],
    );
  }
}

/** Whether the server votes in the committed membership or in the latest one. */
export function hasVote({ log, committed }: ReplicaGroup, peer: PeerId): boolean {
  return [log.membersAt(committed), log.members].some(({ voters, leaving }) =>
    [...voters, ...leaving].some((id) => peerOf(id) === peer),
  );
}

export function isMember({ members }: ReplicaGroup, id: ReplicaId): boolean {
  return (
    members.voters.includes(id) || members.leaving.includes(id) || members.learners.includes(id)
  );
}

/**
 * Whether a server may report this entry, about itself or a group that it leads. All other entries
 * come from the meta leader.
 */
export function mayReport(from: PeerId, entry: MetaEntry): boolean {
  switch (entry.kind) {
    case "server":
      return entry.server.peer === from;
    case "erased":
    case "reclaimed":
    case "replaced":
      return peerOf(entry.replica) === from;
    case "dissolved":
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

/**
 * Tracks replica assignments that the meta leader has proposed but not yet applied. A server has at
 * most one replica of a group. An assignment made without regard to a pending one could name a
 * second replica on that server, which would never be created.
 */
export class PendingChanges {
  #pending: { readonly index: number; readonly term: number; readonly change: PendingChange }[] =
    [];

  /** Returns false if the group refused the proposal. */
  propose(group: Proposing, entry: MetaEntry): boolean {
    const { applied, term } = group;
    this.#pending = this.#pending.filter((one) => one.term === term && one.index > applied);
    const resolved =
      entry.kind === "replicas"
        ? { ...entry, replicas: entry.replicas.map((id) => this.#afterPending(entry.group, id)) }
        : entry;
    const index = group.propose(encodeMetaEntry(resolved));
    if (
      typeof index === "number" &&
      (resolved.kind === "replicas" || resolved.kind === "replaced")
    ) {
      this.#pending.push({ index, term, change: resolved });
    }
    return typeof index === "number";
  }

  /** The replica that this replica's server will have once the pending changes are applied. */
  #afterPending(group: string, replica: ReplicaId): ReplicaId {
    let resolved = replica;
    for (const { change } of this.#pending.filter((one) => one.change.group === group)) {
      if (change.kind === "replicas") {
        resolved = change.replicas.find((id) => peerOf(id) === peerOf(replica)) ?? resolved;
      } else if (change.replica === resolved) {
        resolved = change.by;
      }
    }
    return resolved;
  }
}
