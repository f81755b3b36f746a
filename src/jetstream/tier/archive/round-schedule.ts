// Decides when the next round of an archive's keeper starts. One round runs at a time, and a failed
// one is retried with backoff.

import { Timer } from "../../../base/timer.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { Timers } from "../../../ports/timers.ts";
import { maxSweepMillis } from "./archive-sweeper.ts";

export interface RoundScheduleDeps {
  readonly timers: Timers;
  readonly clock: Clock;
}

export class RoundSchedule {
  readonly #deps: RoundScheduleDeps;
  readonly #runRound: () => void;
  readonly #timer = new Timer();
  readonly #retry = new Timer();
  #isRunning = false;
  #lastRoundMillis = Number.NEGATIVE_INFINITY;
  #dueMillis = Number.POSITIVE_INFINITY;
  #isClosed = false;

  /** `runRound` must lead to one call of `succeeded` or `failed`, unless the schedule is closed. */
  constructor(deps: RoundScheduleDeps, runRound: () => void) {
    this.#deps = deps;
    this.#runRound = runRound;
  }

  /** Requests a round, at least `intervalMillis` after the start of the last one. */
  request(intervalMillis: number): void {
    this.#scheduleAt(this.#lastRoundMillis + intervalMillis);
  }

  /**
   * Also requests a round at `dueMillis`, at least `intervalMillis` after the start of this one.
   */
  succeeded(dueMillis: number, intervalMillis: number): void {
    this.#isRunning = false;
    this.#retry.succeeded();
    this.#scheduleAt(Math.max(dueMillis, this.#lastRoundMillis + intervalMillis));
    this.#arm();
  }

  failed(): void {
    this.#isRunning = false;
    this.#retry.retry(this.#deps.timers, () => this.#start());
  }

  close(): void {
    this.#isClosed = true;
    this.#retry.stop();
    this.#timer.close();
  }

  #scheduleAt(dueMillis: number): void {
    if (dueMillis < this.#dueMillis) {
      this.#dueMillis = dueMillis;
      this.#arm();
    }
  }

  #arm(): void {
    this.#timer.stop();
    const isBusy = this.#isRunning || this.#retry.isRunning || this.#isClosed;
    if (!isBusy && this.#dueMillis < Number.POSITIVE_INFINITY) {
      const delay = Math.max(0, this.#dueMillis - this.#deps.clock.monotonicMillis());
      this.#timer.start(this.#deps.timers, Math.min(delay, maxSweepMillis), () => this.#start());
    }
  }

  #start(): void {
    this.#isRunning = true;
    this.#lastRoundMillis = this.#deps.clock.monotonicMillis();
    this.#dueMillis = Number.POSITIVE_INFINITY;
    this.#runRound();
  }
}
