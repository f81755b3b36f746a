// Runs the timer that ends a consumer's pause at its `pause_until` time.

import { bigNanosPerMilli } from "../../base/time-units.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";

export class Pause {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #onOver: () => void;
  #timer: Disposable | null = null;

  constructor(clock: Clock, timers: Timers, onOver: () => void) {
    this.#clock = clock;
    this.#timers = timers;
    this.#onOver = onOver;
  }

  /** Returns whether the consumer is paused, which it is not for null or a past time. `onOver` is called when the pause ends. */
  set(untilNanos: bigint | null): boolean {
    this.stop();
    const left = untilNanos === null ? 0n : untilNanos - this.#clock.wallNanos();
    if (untilNanos === null || left <= 0n) {
      return false;
    }
    const millis = Number(left / bigNanosPerMilli) + 1;
    this.#timer = this.#timers.after(millis, () => {
      this.#timer = null;
      // Check again, because long timers are capped and the wall clock may have been adjusted.
      if (!this.set(untilNanos)) {
        this.#onOver();
      }
    });
    return true;
  }

  stop(): void {
    this.#timer?.[Symbol.dispose]();
    this.#timer = null;
  }
}
