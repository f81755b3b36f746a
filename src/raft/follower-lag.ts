// Estimates how far a follower is behind, for monitoring and to time membership changes. Safety
// depends on nothing in this file.

import type { MemberId } from "./members.ts";
import type { Paths } from "./paths.ts";

/** A follower keeps pace if it stores committed entries within a round trip and this many ticks. */
const maxLateTicks = 2;

interface Follower {
  readonly id: MemberId;
  readonly match: number;
}

export class FollowerLag {
  /**
   * Where the follower's log probably ends, from its last rejection. It is used before anything has
   * matched.
   */
  hintedIndex = 0;
  /** The index that the confirmed parts of snapshots are worth. */
  #receivedIndex = 0;
  /**
   * A commit index that the follower is timed against, the ticks since then, and the ticks that it
   * needed for the previous one.
   */
  #timedIndex = 0;
  #timedTicks = 0;
  #lastTimedTicks = 0;
  /** Whether the follower has reached an index that it was timed against. */
  #isMeasured = false;
  readonly #follower: Follower;
  readonly #paths: Paths;

  constructor(follower: Follower, paths: Paths) {
    this.#follower = follower;
    this.#paths = paths;
  }

  /** How much of the log the follower has, as far as its responses show. */
  get estimatedIndex(): number {
    return Math.max(this.#follower.match || this.hintedIndex, Math.floor(this.#receivedIndex));
  }

  /** How long the follower takes to store a committed entry, beyond the round trip. */
  get lateTicks(): number {
    const ticks = Math.max(this.#timedTicks, this.#lastTimedTicks);
    return Math.max(0, ticks - this.#paths.distanceTicks(this.#follower.id));
  }

  /** Unlike a lag in entries, this does not depend on the rate of proposals or on the distance. */
  get keepsPace(): boolean {
    return this.#isMeasured && this.lateTicks <= maxLateTicks;
  }

  /** Called on each tick, and with 0 ticks after each response. */
  timeAgainst(committed: number, ticks: number): void {
    if (this.#follower.match < this.#timedIndex) {
      this.#timedTicks += ticks;
    } else {
      this.#lastTimedTicks = this.#follower.match < committed ? this.#timedTicks : 0;
      this.#timedTicks = 0;
      this.#isMeasured = this.#timedIndex > 0;
      this.#timedIndex = committed;
    }
  }

  /** The last entry counts as missing until the snapshot is installed. */
  snapshotConfirmed(index: number, share: number): void {
    const from = Math.max(this.estimatedIndex, this.#receivedIndex);
    this.#receivedIndex = from + share * Math.max(0, index - 1 - from);
  }

  entriesLost(): void {
    this.#receivedIndex = 0;
    this.#isMeasured = false;
  }
}
