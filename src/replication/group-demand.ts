// Tracks which groups need periodic work, so that idle groups are never visited.

import type { NotLeading } from "./frame.ts";
import type { ReplicaGroup } from "./replica-group.ts";

/** The maximum number of leaderless groups reported in one heartbeat. */
const maxLeaderlessGroups = 500;

export class GroupDemand {
  /** Groups that need ticks, because they wait for a response or a leader. */
  readonly ticking: Set<ReplicaGroup> = new Set();
  /** Groups whose logs have entries that can be compacted now or later. */
  readonly untrimmed: Set<ReplicaGroup> = new Set();
  /** Groups in which peers may wrongly believe that the local replica is the leader. */
  readonly missed: Set<ReplicaGroup> = new Set();
  /** Groups whose new entries are delayed until the current journal write completes. */
  readonly awaitingJournal: Set<ReplicaGroup> = new Set();
  /** Groups with work that waits for their next entry. See linger.ts. */
  readonly lingering: Set<ReplicaGroup> = new Set();

  /** Updates the sets after work was done for a group. */
  update(group: ReplicaGroup): void {
    put(this.ticking, group, group.wantsTicks);
    put(this.missed, group, group.isMissed);
    put(this.untrimmed, group, group.needsTrimming);
    put(this.awaitingJournal, group, group.awaitsJournal);
    put(this.lingering, group, group.linger.isWaiting);
  }

  /**
   * Returns the `missed` groups among those shared with a peer. If there are too many, successive
   * heartbeats take turns reporting them.
   */
  notLeadingAmong(groups: ReadonlySet<ReplicaGroup> | undefined): readonly NotLeading[] {
    const reported: NotLeading[] = [];
    if (this.missed.size === 0) {
      return reported;
    }
    for (const group of [...this.missed]) {
      if (reported.length >= maxLeaderlessGroups) {
        break;
      }
      if (groups?.has(group)) {
        reported.push({ group: group.name, from: group.id, term: group.term });
        // Move the group to the end, after those that have not been reported yet.
        this.missed.delete(group);
        this.missed.add(group);
      }
    }
    return reported;
  }

  forget(group: ReplicaGroup): void {
    for (const groups of [
      this.ticking,
      this.untrimmed,
      this.missed,
      this.awaitingJournal,
      this.lingering,
    ]) {
      groups.delete(group);
    }
  }
}

function put(set: Set<ReplicaGroup>, group: ReplicaGroup, isIn: boolean): void {
  if (isIn) {
    set.add(group);
  } else {
    set.delete(group);
  }
}
