// Defines group membership, always as lists of IDs and never as a count, and computes quorums.
// Membership changes use joint consensus: during a change, a quorum needs a majority of both the
// old and the new voters.

import type { Brand } from "../base/brand.ts";

/**
 * Identifies one replica of a group on one server. It is generated randomly and never reused. This
 * module treats it as opaque.
 */
export type MemberId = Brand<string, "MemberId">;

export const noMember: MemberId = "" as MemberId;

export interface Members {
  readonly voters: readonly MemberId[];
  /**
   * The old voters during joint consensus. While the list is not empty, a quorum also needs a
   * majority of them.
   */
  readonly leaving: readonly MemberId[];
  /** Members that receive the log but do not vote. */
  readonly learners: readonly MemberId[];
}

export const noMembers: Members = { voters: [], leaving: [], learners: [] };

export function isVoter({ voters, leaving }: Members, id: MemberId): boolean {
  return voters.includes(id) || leaving.includes(id);
}

/** Whether the member is a quorum by itself. It may have learners. */
export function isSoleVoter({ voters, leaving }: Members, id: MemberId): boolean {
  return voters.length === 1 && voters[0] === id && leaving.length === 0;
}

/**
 * Whether the member is a learner, or a new voter during joint consensus. It cannot replace a
 * failed voter yet.
 */
export function isJoining({ leaving, learners }: Members, id: MemberId): boolean {
  return learners.includes(id) || (leaving.length > 0 && !leaving.includes(id));
}

/** Returns all voters and learners, without duplicates. */
export function allOf({ voters, leaving, learners }: Members): readonly MemberId[] {
  return [...new Set([...voters, ...leaving, ...learners])];
}

/**
 * The members among which a quorum is counted. If exactly half of the voters are permanently dead,
 * the others could never form a majority, although every earlier majority included one of them. In
 * that case, and only then, all of the others together are a quorum.
 */
export function countedMembers(members: Members, dead: readonly MemberId[]): Members {
  if (dead.length === 0) {
    return members;
  }
  return {
    ...members,
    voters: counted(members.voters, dead),
    leaving: counted(members.leaving, dead),
  };
}

function counted(ids: readonly MemberId[], dead: readonly MemberId[]): readonly MemberId[] {
  const gone = ids.filter((id) => dead.includes(id));
  return gone.length * 2 === ids.length ? ids.filter((id) => id !== gone[0]) : ids;
}

/**
 * Whether the agreeing members form a quorum. `lowered` is a quorum size set after a majority was
 * permanently lost; 0 means a majority.
 */
export function isQuorum(
  members: Members,
  agrees: (id: MemberId) => boolean,
  lowered = 0,
): boolean {
  const { voters, leaving } = members;
  return (
    hasMajority(voters, agrees, lowered) &&
    (leaving.length === 0 || hasMajority(leaving, agrees, lowered))
  );
}

function hasMajority(
  ids: readonly MemberId[],
  agrees: (id: MemberId) => boolean,
  lowered: number,
): boolean {
  let count = 0;
  for (const id of ids) {
    count += agrees(id) ? 1 : 0;
  }
  return count * 2 > ids.length || (lowered > 0 && count >= lowered);
}

/** The highest index that a quorum has reached, given each member's match index. */
export function quorumIndex(
  members: Members,
  indexOf: (id: MemberId) => number,
  lowered = 0,
): number {
  const { voters, leaving } = members;
  const index = majorityIndex(voters, indexOf, lowered);
  return leaving.length === 0 ? index : Math.min(index, majorityIndex(leaving, indexOf, lowered));
}

function majorityIndex(
  ids: readonly MemberId[],
  indexOf: (id: MemberId) => number,
  lowered: number,
): number {
  const majority = Math.floor(ids.length / 2) + 1;
  const needed = lowered > 0 ? Math.min(lowered, majority) : majority;
  let agreed = 0;
  for (const id of ids) {
    const index = indexOf(id);
    if (index <= agreed) {
      continue;
    }
    let count = 0;
    for (const other of ids) {
      count += indexOf(other) >= index ? 1 : 0;
    }
    agreed = count >= needed ? index : agreed;
  }
  return agreed;
}
