// Groups most of whose members are gone for good: those that are left decide, all of them together, so that whoever has most of the log
// leads. Somebody who knows has to say so; a server cannot tell the dead from those it does not reach.

import type { ReplicaGroup } from "../../replication/replica-group.ts";
import { type PeerId, peerOf, type ReplicaId } from "../../replication/replica-id.ts";

/** Ticks of the meta group: five minutes, in which those that are gone have to be taken out. */
const rescueTicks = 1500;

/** How many have to agree; 0: there is a majority, also without those that are gone. */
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

/** Of the meta group, for a while. */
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

  /** By order of an administrator. A text says why not. */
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
