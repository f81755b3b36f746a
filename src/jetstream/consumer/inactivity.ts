// Detects when a consumer has been unused for its inactive threshold and should be deleted. The consumer defines what counts as
// use.

import { nanosPerMilli } from "../../base/time-units.ts";
import type { Random } from "../../ports/random.ts";
import type { Timers } from "../../ports/timers.ts";

/** Pull consumers get a random grace period, for clients whose requests arrive at intervals equal to the threshold. */
const graceMillis = 100;
const graceRangeMillis = 900;

export interface InactivityChecks {
  readonly now: number;
  /** The time of the last use, or Infinity if the consumer is in use now. */
  readonly lastUsed: number;
  onInactive(): void;
}

export class Inactivity {
  readonly #timers: Timers;
  readonly #random: Random;
  readonly #questions: InactivityChecks;
  #thresholdMillis = 0;
  #timer: Disposable | null = null;

  constructor(timers: Timers, random: Random, questions: InactivityChecks) {
    this.#timers = timers;
    this.#random = random;
    this.#questions = questions;
  }

  /** A threshold of 0 disables the timer. */
  setThreshold(nanos: bigint, isPull: boolean): void {
    const grace = isPull ? graceMillis + this.#random.below(graceRangeMillis) : 0;
    this.#thresholdMillis = nanos <= 0n ? 0 : Number(nanos) / nanosPerMilli + grace;
    this.stop();
    if (this.#thresholdMillis > 0) {
      this.#arm(this.#thresholdMillis);
    }
  }

  stop(): void {
    this.#timer?.[Symbol.dispose]();
    this.#timer = null;
  }

  #arm(millis: number): void {
    this.#timer = this.#timers.after(Math.max(1, millis), () => {
      this.#timer = null;
      const { lastUsed, now } = this.#questions;
      if (lastUsed === Number.POSITIVE_INFINITY) {
        this.#arm(this.#thresholdMillis);
        return;
      }
      const left = lastUsed + this.#thresholdMillis - now;
      if (left > 0) {
        this.#arm(left);
      } else {
        this.#questions.onInactive();
      }
    });
  }
}
