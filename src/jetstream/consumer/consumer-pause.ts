// Suspends a consumer's delivery until the time in its `pause_until` setting.

import { nanosPerMilli } from "../../base/time-units.ts";
import { deadlineNowNanos } from "../deadline-time.ts";
import type { ConsumerCore } from "./consumer-core.ts";
import type { Delivery } from "./delivery.ts";
import { OneShotTimer } from "./one-shot-timer.ts";

/** While the cluster has not confirmed the clock, a pause is checked at this interval. */
const unconfirmedPauseMillis = 250;
/** The longest timer of a pause, because the wall clock may be corrected in the meantime. */
const maxPauseSleepMillis = 30_000;

export class ConsumerPause {
  readonly #core: ConsumerCore;
  readonly #delivery: Delivery;
  readonly #onResumed: () => void;
  #timer: OneShotTimer | null = null;

  constructor(core: ConsumerCore, delivery: Delivery, onResumed: () => void) {
    this.#core = core;
    this.#delivery = delivery;
    this.#onResumed = onResumed;
  }

  stop(): void {
    this.#timer?.stop();
  }

  /** Pauses delivery until `pause_until`, or resumes it if that time is not set or has passed. */
  apply(): void {
    const { pauseUntilNanos: until } = this.#core.config;
    const { clock } = this.#core.deps;
    // No advisory is due if only an unconfirmed clock has prolonged a pause that had ended.
    let wasAhead = false;
    // Checked again when the timer fires, because long timers are capped and the wall clock may
    // have been adjusted.
    const millisLeft = (): number => {
      const left = until === null || until <= 0n ? null : until - deadlineNowNanos(clock);
      const millis = left === null ? Number.NEGATIVE_INFINITY : Number(left) / nanosPerMilli;
      wasAhead ||= millis > 0;
      if (
        clock.agreement === "pending" ? left !== null : clock.agreement === "none" && millis > 0
      ) {
        return unconfirmedPauseMillis;
      }
      return millis > 0 ? Math.min(Math.floor(millis) + 1, maxPauseSleepMillis) : 0;
    };
    const millis = millisLeft();
    this.#delivery.isPaused = millis > 0;
    this.#timer?.stop();
    if (millis > 0) {
      this.#timer ??= new OneShotTimer(this.#core.deps);
      this.#timer.countDown(millis, millisLeft, () => {
        this.#delivery.isPaused = false;
        if (wasAhead) {
          this.#core.advisories.paused(false, until);
        }
        this.#onResumed();
      });
    }
  }
}
