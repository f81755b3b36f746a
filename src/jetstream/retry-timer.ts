// Retries a failed action with exponential backoff, up to a maximum delay.

import { backoffMillis } from "../base/backoff.ts";
import { Timer } from "../base/timer.ts";
import type { Timers } from "../ports/timers.ts";

const firstWaitMillis = 100;
const longestWaitMillis = 10_000;

export class RetryTimer implements Disposable {
  readonly #timers: Timers;
  readonly #timer = new Timer();
  #attempts = 0;

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  get isWaiting(): boolean {
    return this.#timer.isRunning;
  }

  /** Schedules a retry. Does nothing if one is already scheduled. */
  again(action: () => void): void {
    if (!this.#timer.isRunning) {
      const waitMillis = backoffMillis(firstWaitMillis, longestWaitMillis, this.#attempts++);
      this.#timer.start(this.#timers, waitMillis, action);
    }
  }

  /** Resets the delay to its initial value. */
  succeeded(): void {
    this.#attempts = 0;
  }

  /** Cancels the scheduled retry. The timer can be used again afterwards. */
  [Symbol.dispose](): void {
    this.#timer.stop();
  }
}
