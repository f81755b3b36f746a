// Which groups of a server need something now and then: the others are not looked at.

import type { NotLeading } from "./frame.ts";
import type { ReplicaGroup } from "./replica-group.ts";

/** Groups without a leader that are told of in one beat. */
const maxLeaderlessGroups = 500;

export class GroupDemand {
  /** They wait for something, or for a leader. */
  readonly ticking: Set<ReplicaGroup> = new Set();
  /** Their logs have something that the state has too, or will have. */
  readonly untrimmed: Set<ReplicaGroup> = new Set();
  /** Others may take them for leaders. */
  readonly missed: Set<ReplicaGroup> = new Set();
  /** Their new entries wait for the disk. */
  readonly held: Set<ReplicaGroup> = new Set();

  /** Something was done for the group: it may need something else now. */
  look(group: ReplicaGroup): void {
    put(this.ticking, group, group.wantsTicks);
    put(this.missed, group, group.isMissed);
    put(this.untrimmed, group, group.needsTrimming);
    put(this.held, group, group.isHeld);
  }

  /** Of those that a peer has, too. When there are very many, some in this beat and others in the next. */
  notLeadingAmong(groups: ReadonlySet<ReplicaGroup> | undefined): readonly NotLeading[] {
    const reported: NotLeading[] = [];
    for (const group of [...this.missed]) {
      if (reported.length >= maxLeaderlessGroups) {
        break;
      }
      if (groups?.has(group)) {
        reported.push({ group: group.name, from: group.id, term: group.term });
        // Behind those that were not told yet.
        this.missed.delete(group);
        this.missed.add(group);
      }
    }
    return reported;
  }

  forget(group: ReplicaGroup): void {
    for (const groups of [this.ticking, this.untrimmed, this.missed, this.held]) {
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
