// Checks whether a stream's followers run a release that continues a leader's pull requests.

import { hasFeature } from "../../../formats/peer-features.ts";
import type { ReplicaGroup } from "../../../replication/replica-group.ts";
import type { ReplicaId } from "../../../replication/replica-id.ts";

/**
 * Whether all followers that are up can continue from the reports. One whose first heartbeat has
 * not arrived gets none.
 */
export function canHandOver(group: ReplicaGroup): boolean {
  return group.peers.every((peer) =>
    group.levelOf(peer) === null ? !group.canTransferLeadership(peer) : takesReports(group, peer),
  );
}

export function takesReports(group: ReplicaGroup, peer: ReplicaId): boolean {
  return hasFeature(group.levelOf(peer), "handover");
}
