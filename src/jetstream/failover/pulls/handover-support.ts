// Checks whether a stream's followers can continue a leader's pull requests.

import type { ReplicaGroup } from "../../../replication/replica-group.ts";

/**
 * A follower gets no reports before its first heartbeat, so no such follower may be a transferee.
 */
export function canHandOver(group: ReplicaGroup): boolean {
  return group.peers.every((peer) => group.isUp(peer) || !group.canTransferLeadership(peer));
}
