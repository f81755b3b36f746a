// Notices that a leader's process was paused, and may have been replaced meanwhile. Until a quorum confirms the leadership, its
// consumers wait, because a successor may already have answered their pull requests. So do its rejections of publishes.

import type { Lease } from "../../replication/lease.ts";
import { leaderFreezeMillis, unconfirmedLeaderSeconds } from "./timing.ts";

/** The rejected publishes of one stream whose errors wait for a quorum after the leader was frozen. Further ones get no response. */
const maxWaitingRejections = 65_536;
const never: number = Number.POSITIVE_INFINITY;

export class LeaderPause {
  readonly #lease: Lease;
  readonly #onEnded: () => void;
  #runningAt: number;
  #since: number = never;
  #rounds = 0;
  #rejections = 0;
  #isAwaited = false;

  constructor(lease: Lease, onEnded: () => void) {
    this.#lease = lease;
    this.#onEnded = onEnded;
    this.#runningAt = lease.nowMillis;
  }

  /** See `Reporter.pausedSince`. The first call after a pause asks the quorum, so an idle stream sends nothing. */
  since(): number {
    const now = this.#lease.nowMillis;
    this.#detect(now);
    if (this.#since !== never && !this.#isAwaited && !this.#lease.hasEnded) {
      this.#isAwaited = true;
      this.#lease.whenConfirmed(now, () => this.#end());
    }
    return this.#since;
  }

  get isUnconfirmed(): boolean {
    return this.since() !== never;
  }

  /** Never calls back if the leadership has not outlasted the pause. */
  whenConfirmed(reject: () => void): void {
    if (this.#rejections < maxWaitingRejections) {
      this.#rejections++;
      this.#lease.whenConfirmed(this.#lease.nowMillis, () => {
        this.#rejections--;
        reject();
      });
    }
  }

  /** Call this once a second. */
  maintain(): void {
    this.#detect(this.#lease.nowMillis);
    this.#runningAt = this.#lease.nowMillis;
    if (this.#since !== never && ++this.#rounds > unconfirmedLeaderSeconds) {
      this.#end();
    }
  }

  #detect(now: number): void {
    if (now - this.#runningAt >= leaderFreezeMillis) {
      this.#since = Math.min(this.#since, this.#runningAt);
      this.#runningAt = now;
    }
  }

  #end(): void {
    // Otherwise a server whose turns are all long would never deliver.
    this.#runningAt = this.#lease.nowMillis;
    this.#since = never;
    this.#rounds = 0;
    if (this.#isAwaited) {
      this.#isAwaited = false;
      this.#onEnded();
    }
  }
}
