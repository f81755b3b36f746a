// Finds the term of a new leader's predecessor in its Raft log.

import type { ReplicaGroup } from "../../replication/replica-group.ts";

/** The term of the last entry before the current term, or 0 if it is compacted. */
export function termBefore({ log, term }: ReplicaGroup): number {
  for (let index = log.lastIndex; index >= log.snapshotPoint.index; index--) {
    if (log.termAt(index) < term) {
      return log.termAt(index);
    }
  }
  return 0;
}
