// Wraps `Timer` for a consumer's deadlines, so that they obey the stream's fence. Starting it again
// replaces the pending call.

import { Timer } from "../../base/timer.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import { mayBeReplaced, type Reporter } from "../stream/receiver-state.ts";

/** The shortest delay, so that deadlines that are close together are handled at once. */
const minMillis = 1;
const suspendedMillis = 50;

/** Silences all consumers of a stream at once. */
export interface Fence {
  /** The consumers are about to be stopped. They ignore messages and timers, and send nothing. */
  readonly isClosed: boolean;
  /**
   * The consumers are being handed over. They deliver nothing and their timers wait, so their
   * reported state stays true.
   */
  readonly isSuspended: boolean;
}

export interface TimerDeps {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly fence?: Fence;
  readonly reporter?: Reporter | undefined;
}

export function isSuspended({ fence, reporter }: TimerDeps): boolean {
  return fence?.isSuspended === true || mayBeReplaced(reporter);
}

export class OneShotTimer {
  /** The time passed to `at`, or Infinity if no such call is pending. */
  due: number = Number.POSITIVE_INFINITY;
  readonly #deps: TimerDeps;
  readonly #timer = new Timer();

  constructor(deps: TimerDeps) {
    this.#deps = deps;
  }

  get isRunning(): boolean {
    return this.#timer.isRunning;
  }

  after(millis: number, action: () => void): void {
    this.stop();
    this.#timer.start(this.#deps.timers, Math.max(minMillis, millis), () => {
      this.due = Number.POSITIVE_INFINITY;
      const { fence, clock } = this.#deps;
      if (fence?.isClosed !== true) {
        if (isSuspended(this.#deps)) {
          this.at(clock.monotonicMillis() + suspendedMillis, action);
        } else {
          action();
        }
      }
    });
  }

  /** `due` is a time on the monotonic clock. */
  at(due: number, action: () => void): void {
    this.after(due - this.#deps.clock.monotonicMillis(), action);
    this.due = due;
  }

  /**
   * Waits for a deadline that may move. After `millis`, it waits again for as long as `millisLeft`
   * returns a positive time.
   */
  countDown(millis: number, millisLeft: () => number, action: () => void): void {
    this.after(millis, () => {
      const left = millisLeft();
      if (left > 0) {
        this.countDown(left, millisLeft, action);
      } else {
        action();
      }
    });
  }

  stop(): void {
    this.#timer.stop();
    this.due = Number.POSITIVE_INFINITY;
  }
}
