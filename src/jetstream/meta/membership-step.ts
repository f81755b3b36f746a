// Computes the next membership change that takes a Raft group towards its assigned members. Every step leaves the group able to
// reach a quorum. The leader applies one step, waits for its result and then asks for the next.

import type { ReplicaGroup } from "../../replication/replica-group.ts";
import type { ReplicaId } from "../../replication/replica-id.ts";

type Members = ReplicaGroup["members"];

export type MembershipStep =
  | { readonly kind: "done" }
  /** A membership change is in progress, or a new member has not caught up yet. */
  | { readonly kind: "wait" }
  | {
      readonly kind: "change";
      readonly voters: readonly ReplicaId[];
      readonly learners: readonly ReplicaId[];
    };

/** `hasCaughtUp` says whether a replica is reachable and has nearly the whole log. */
export function nextMembership(
  { voters, learners, leaving }: Members,
  wanted: readonly ReplicaId[],
  hasCaughtUp: (id: ReplicaId) => boolean,
): MembershipStep {
  if (leaving.length > 0) {
    return { kind: "wait" };
  }
  const isIn = (id: ReplicaId): boolean => voters.includes(id) || learners.includes(id);
  const missing = wanted.filter((id) => !isIn(id));
  if (missing.length > 0) {
    // New members start as learners, so that they catch up before they vote.
    const kept = learners.filter((id) => wanted.includes(id));
    return { kind: "change", voters, learners: [...kept, ...missing] };
  }
  const isSame = voters.length === wanted.length && voters.every((id) => wanted.includes(id));
  if (isSame) {
    return learners.length === 0 ? { kind: "done" } : { kind: "change", voters, learners: [] };
  }
  return wanted.every((id) => voters.includes(id) || hasCaughtUp(id))
    ? { kind: "change", voters: wanted, learners: [] }
    : { kind: "wait" };
}
