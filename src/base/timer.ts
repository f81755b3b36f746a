// Implements the timers that objects keep: `Timer` for one pending call, and `TimerSet` for any
// number of them.

import { backoffMillis } from "./backoff.ts";

const firstRetryMillis = 100;
const maxRetryMillis = 10_000;

/** The part of the `Timers` port that schedules calls. */
export interface TimerSource {
  after(millis: number, action: () => void): Disposable;
}

interface IntervalSource {
  every(millis: number, action: () => void): Disposable;
}

/**
 * Has at most one pending call. It takes the port with each call, so that it can be created in a
 * field's initializer.
 */
export class Timer {
  #pending: Disposable | null = null;
  #retries = 0;
  #isClosed = false;

  /**
   * False during the action of `start` or `ensure`, so that the action can schedule the next call.
   */
  get isRunning(): boolean {
    return this.#pending !== null;
  }

  /** Replaces the pending call. */
  start(timers: TimerSource, millis: number, action: () => void): void {
    this.stop();
    if (!this.#isClosed) {
      this.#pending = timers.after(millis, () => {
        this.#pending = null;
        action();
      });
    }
  }

  /**
   * Keeps the pending call if there is one. Code that runs per message checks `isRunning` instead,
   * to avoid creating the action.
   */
  ensure(timers: TimerSource, millis: number, action: () => void): void {
    if (this.#pending === null) {
      this.start(timers, millis, action);
    }
  }

  /** Like `ensure`, but calls the action at this interval until the timer is stopped. */
  repeat(timers: IntervalSource, millis: number, action: () => void): void {
    if (!this.#isClosed) {
      this.#pending ??= timers.every(millis, action);
    }
  }

  /** Like `ensure`, with a delay that doubles each time until `succeeded` is called. */
  retry(timers: TimerSource, action: () => void): void {
    if (this.#pending === null) {
      this.start(timers, backoffMillis(firstRetryMillis, maxRetryMillis, this.#retries++), action);
    }
  }

  succeeded(): void {
    this.#retries = 0;
  }

  stop(): void {
    this.#pending?.[Symbol.dispose]();
    this.#pending = null;
  }

  /** Stops the timer permanently, so that a late callback of its owner cannot start it again. */
  close(): void {
    this.#isClosed = true;
    this.stop();
  }
}

export class TimerSet {
  readonly #pending: Set<Disposable> = new Set();
  #isClosed = false;

  add(timers: TimerSource, millis: number, action: () => void): void {
    if (!this.#isClosed) {
      const timer = timers.after(millis, () => {
        this.#pending.delete(timer);
        action();
      });
      this.#pending.add(timer);
    }
  }

  /** Cancels the pending calls, and ignores later ones. */
  close(): void {
    this.#isClosed = true;
    for (const timer of this.#pending) {
      timer[Symbol.dispose]();
    }
  }
}
