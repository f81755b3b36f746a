// Provides message timestamps in microseconds, cheaply enough to call for each message. It reads the wall clock every few
// milliseconds and interpolates with the monotonic clock in between.

import { bigNanosPerMicro, microsPerMilli } from "../../../base/time-units.ts";
import type { Clock } from "../../../ports/clock.ts";

/** The interval between wall clock readings. A jump of the wall clock is noticed up to this much later. */
const calibrationMillis = 20;
/** If the wall clock moves back by less than this, it is treated as slewing, and timestamps hold still until it catches up. */
const slewMicros = 1_000_000;

export class MessageClock {
  readonly #clock: Clock;
  #calibratedMillis = Number.NEGATIVE_INFINITY;
  /** The wall time in microseconds at which the monotonic clock was zero. */
  #originMicros = 0;
  #lastMicros = 0;
  #round = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Reserves the timestamps of `count` messages and returns the first. A round is a set of messages that arrived together. The clock is read for the first of
   * them, and each later one is stamped one microsecond after the previous. For round 0 the clock is always read.
   */
  stamp(round: number, count = 1): number {
    const first = round !== 0 && round === this.#round ? this.#lastMicros + 1 : this.nowMicros();
    this.#round = round;
    this.#lastMicros = first + count - 1;
    return first;
  }

  nowMicros(): number {
    const monotonic = this.#clock.monotonicMillis();
    if (monotonic - this.#calibratedMillis >= calibrationMillis) {
      this.#calibratedMillis = monotonic;
      this.#originMicros =
        Number(this.#clock.wallNanos() / bigNanosPerMicro) - monotonic * microsPerMilli;
    }
    const now = Math.floor(this.#originMicros + monotonic * microsPerMilli);
    const isSlewing = now < this.#lastMicros && now > this.#lastMicros - slewMicros;
    if (!isSlewing) {
      this.#lastMicros = now;
    }
    return this.#lastMicros;
  }
}
