// Counts the Raft logs of a server towards its memory and disk budgets, and keeps them within
// their share.

import type { MemoryBudget } from "../base/memory-budget.ts";
import type { Message } from "../raft/message.ts";
import type { DiskBudget } from "../storage/space/disk-budget.ts";
import type { ReplicaGroup } from "./replica-group.ts";

/** Applied entries that are kept for lagging followers may use this fraction of the share. */
const retainedShare = 1 / 4;
/** Above this fraction of the share, logs are compacted on every tick. */
const compactedShare = 1 / 3;
/**
 * While a log suspends its publishers, it keeps entries for a lagging follower for only this many
 * ticks. That follower then needs a snapshot.
 */
const laggingTicks = 3;

export class LogMemory {
  readonly #budget: MemoryBudget;
  readonly #space: DiskBudget;
  readonly #counted: Map<ReplicaGroup, number> = new Map();

  constructor(budget: MemoryBudget, space: DiskBudget) {
    this.#space = space;
    this.#budget = budget;
  }

  /** Called after work was done for the group. */
  update(group: ReplicaGroup): void {
    const bytes = group.memoryBytes;
    this.#budget.raftLogBytes += bytes - (this.#counted.get(group) ?? 0);
    this.#counted.set(group, bytes);
    group.space.countEntries(group.unwrittenBytes);
  }

  forget(group: ReplicaGroup): void {
    this.#budget.raftLogBytes -= this.#counted.get(group) ?? 0;
    this.#counted.delete(group);
    group.space.countEntries(0);
  }

  close(): void {
    for (const group of this.#counted.keys()) {
      this.forget(group);
    }
  }

  /**
   * The applied entries that each of so many logs may keep. They alone must never make a stream
   * suspend its publishers.
   */
  retainedBytes(groupCount: number): number {
    const even =
      (Math.min(this.#budget.share("writes"), this.#diskBytes) * retainedShare) /
      Math.max(1, groupCount);
    return Math.min(even, this.#budget.backlogThresholdBytes / 2);
  }

  /** The logs are in the journal too, so their share shrinks as the disk fills up. */
  get #diskBytes(): number {
    return this.#space.roomBytes + this.#space.reserveBytes / 4;
  }

  /** Called on each tick with the groups that have entries. */
  relieve(groups: ReadonlySet<ReplicaGroup>, tick: number): void {
    const { raftLogBytes, writeBufferBytes } = this.#budget;
    if (
      raftLogBytes + writeBufferBytes >
      Math.min(this.#budget.share("writes"), this.#diskBytes) * compactedShare
    ) {
      const keptBytes = this.retainedBytes(groups.size);
      for (const group of groups) {
        group.retention.shorten(keptBytes, keptBytes);
        if (tick % laggingTicks === 0 && group.memoryBytes > this.#budget.backlogThresholdBytes) {
          group.retention.trim(0, groups.size, keptBytes);
        }
      }
    }
  }

  /**
   * Whether a follower must ignore a message, as if it had been lost, because its disk cannot keep
   * up with the other replicas. The leader sends the entries again. A log that only the leader's
   * next message can shorten always takes that message.
   */
  mustDrop(group: ReplicaGroup, message: Message): boolean {
    return (
      message.kind === "append" &&
      message.entries.length > 0 &&
      group.memoryBytes > this.#budget.maxFollowerBacklogBytes &&
      (!group.isStored || group.state.durableIndex < group.applied)
    );
  }
}
