// From the members that a group has to those that it should have: one step at a time, each of which leaves the group able to go
// on. Whoever leads takes it, sees what came of it, and asks again.

import type { ReplicaGroup } from "../../replication/replica-group.ts";
import type { ReplicaId } from "../../replication/replica-id.ts";

type Members = ReplicaGroup["members"];

export type MembershipStep =
  | { readonly kind: "done" }
  /** A change is under way, or somebody has yet to catch up. */
  | { readonly kind: "wait" }
  | {
      readonly kind: "change";
      readonly voters: readonly ReplicaId[];
      readonly learners: readonly ReplicaId[];
    };

/** `hasCaughtUp`: the replica has nearly everything, and is there. */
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
    // They get everything first, and decide nothing yet.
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
