// Pauses a stream's leader after its process was frozen, because it may have been replaced
// meanwhile. Until a quorum confirms the leadership, its consumers wait, since a successor may have
// answered their pull requests. Its rejections of publishes wait too.

import { FreezeDetector, missedReplacement } from "../../base/freeze-detector.ts";
import type { Lease } from "../../replication/lease.ts";
import { unconfirmedLeaderSeconds } from "./timing.ts";

/**
 * The rejected publishes of one stream whose errors wait for a quorum after the leader was frozen.
 * Further ones get no response.
 */
const maxWaitingRejections = 65_536;
const never: number = Number.POSITIVE_INFINITY;

/**
 * A leader is "unconfirmed" after a freeze, and "confirming" once it has work to do and has asked
 * the quorum.
 */
type State = "confirmed" | "unconfirmed" | "confirming";

export class LeaderPause {
  readonly #lease: Lease;
  readonly #onEnded: () => void;
  readonly #freezes: FreezeDetector;
  #state: State = "confirmed";
  #frozenSinceMillis: number = never;
  #unconfirmedSeconds = 0;
  #rejections = 0;

  constructor(lease: Lease, onEnded: () => void) {
    this.#lease = lease;
    this.#onEnded = onEnded;
    this.#freezes = new FreezeDetector(missedReplacement, lease.nowMillis);
  }

  /**
   * When the freeze began, or infinity for a confirmed leader. The first call after a freeze asks
   * the quorum, so an idle stream sends nothing.
   */
  since(): number {
    const now = this.#lease.nowMillis;
    this.#pauseIfFrozen(now);
    if (this.#state === "unconfirmed" && !this.#lease.hasEnded) {
      this.#state = "confirming";
      this.#lease.whenConfirmed(now, () => this.#end());
    }
    return this.#frozenSinceMillis;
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
    this.#pauseIfFrozen(this.#lease.nowMillis);
    this.#freezes.noteRunning(this.#lease.nowMillis);
    if (this.#state !== "confirmed") {
      this.#unconfirmedSeconds++;
      if (this.#unconfirmedSeconds > unconfirmedLeaderSeconds) {
        this.#end();
      }
    }
  }

  #pauseIfFrozen(now: number): void {
    if (!this.#freezes.wasFrozen(now)) {
      return;
    }
    if (this.#state === "confirmed") {
      this.#state = "unconfirmed";
      this.#frozenSinceMillis = this.#freezes.runningMillis;
    }
    this.#freezes.noteRunning(now);
  }

  #end(): void {
    const isAwaited = this.#state === "confirming";
    // Otherwise a server whose turns are all long would never deliver.
    this.#freezes.noteRunning(this.#lease.nowMillis);
    this.#state = "confirmed";
    this.#frozenSinceMillis = never;
    this.#unconfirmedSeconds = 0;
    if (isAwaited) {
      this.#onEnded();
    }
  }
}
