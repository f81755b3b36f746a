// Compacts entries that must not stay on disk, such as those of an erased message, without waiting
// for the usual retention.

import type { RaftLog } from "../raft/log.ts";
import type { MemberId } from "../raft/members.ts";
import type { ReplicatedState } from "./replicated-state.ts";

/**
 * How long a leader keeps entries that are due for purging, so that a slow follower need not take a
 * snapshot.
 */
const maxPurgeDelayTicks = 50;

/** The parts of a `ReplicaGroup` that are used here. */
interface Group {
  readonly log: RaftLog;
  readonly state: ReplicatedState;
  readonly applied: number;
  readonly isLeading: boolean;
  readonly error: string | null;
  readonly peers: readonly MemberId[];
  matchOf(id: MemberId): number;
  wantFlush(): void;
}

export class LogPurge {
  /** The entries up to this index must go; 0 if there are none. */
  index = 0;
  #ticks = 0;
  readonly #group: Group;
  readonly #compact: (index: number) => void;

  constructor(group: Group, compact: (index: number) => void) {
    this.#group = group;
    this.#compact = compact;
  }

  get isPending(): boolean {
    return this.index > 0;
  }

  /**
   * Removes the applied entries up to `index` from the log and from the journal's files within a
   * few seconds.
   */
  upTo(index: number): void {
    this.index = Math.max(this.index, index);
    this.#group.wantFlush();
  }

  /**
   * Takes the next step. Returns true if entries were compacted that must now be removed from the
   * journal's files.
   */
  advance(ticks: number): boolean {
    const group = this.#group;
    if (this.index === 0 || group.error !== null) {
      return false;
    }
    const { log, state, applied, isLeading } = group;
    const index = Math.min(this.index, state.durableIndex, applied);
    this.#ticks += ticks;
    if (state.durableIndex < this.index) {
      state.makeDurable();
    }
    const isNeeded = isLeading && group.peers.some((id) => group.matchOf(id) < index);
    if (isNeeded && this.#ticks < maxPurgeDelayTicks) {
      return false;
    }
    const before = log.snapshotPoint.index;
    this.#compact(index);
    const isDone = log.snapshotPoint.index >= this.index;
    this.#ticks = log.snapshotPoint.index > before ? 0 : this.#ticks;
    this.index = isDone ? 0 : this.index;
    return isDone || log.snapshotPoint.index > before;
  }
}
