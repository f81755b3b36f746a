// Lowers the quorum of a group that has permanently lost most of its members. All surviving members
// must then agree, so that the one with the most complete log becomes the leader. An operator has
// to request this, because a server cannot tell a dead peer from an unreachable one.

import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";

/** Five minutes in meta group ticks. The operator must remove the lost servers within this time. */
const rescueTicks = 1500;

/** The lowered quorum for the surviving members; 0 if they still form a majority. */
export function quorumOfRest(
  { members }: ReplicaGroup,
  isGone: (replica: ReplicaId) => boolean,
): number {
  const short = [members.voters, members.leaving]
    .map((ids) => ({ all: ids.length, rest: ids.filter((id) => !isGone(id)).length }))
    .filter(({ all, rest }) => rest < all && rest * 2 <= all)
    .map(({ rest }) => rest);
  return short.length === 0 ? 0 : Math.min(...short);
}

export interface RescuedQuorum {
  readonly before: number;
  readonly now: number;
}

/** Lowers the meta group's quorum for a limited time. */
export class MetaRescue {
  readonly #isSilent: (peer: PeerId) => boolean;
  #wanted = 0;
  #ticks = 0;

  constructor(isSilent: (peer: PeerId) => boolean) {
    this.#isSilent = isSilent;
  }

  get isActive(): boolean {
    return this.#ticks > 0;
  }

  /** Starts a rescue at an operator's request. A string result is the reason for a refusal. */
  begin(group: ReplicaGroup | null, quorum: number): RescuedQuorum | string {
    const before = group?.quorum ?? 0;
    if (quorum < 1 || quorum > before) {
      return "raft: rescue quorum must be between 1 and current quorum";
    }
    if (group === null || !group.members.voters.includes(group.id)) {
      return "raft: not a voting member";
    }
    if (group.leader.length > 0) {
      return "raft: leader is known";
    }
    if (group.log.lastIndex === 0) {
      return "raft: log is empty";
    }
    this.#wanted = quorum;
    this.#ticks = rescueTicks;
    this.tick(group);
    return { before, now: group.quorum };
  }

  tick(group: ReplicaGroup | null): void {
    if (this.#ticks > 0 && group !== null) {
      this.#ticks--;
      const isGone = (id: ReplicaId): boolean => id !== group.id && this.#isSilent(peerOf(id));
      const needed = this.#ticks === 0 ? 0 : quorumOfRest(group, isGone);
      this.#ticks = needed === 0 ? 0 : this.#ticks;
      group.lowerQuorum(needed === 0 ? 0 : Math.max(needed, this.#wanted));
    }
  }
}
