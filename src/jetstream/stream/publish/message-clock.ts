// The time that messages are stamped with: microseconds, cheap to ask for each message. It follows the wall clock, which
// it looks at anew every few milliseconds, and the monotonic clock between.

import { bigNanosPerMicro, microsPerMilli } from "../../../base/time-units.ts";
import type { Clock } from "../../../ports/clock.ts";

/** How long the monotonic clock is trusted alone: a jump of the wall clock is seen that late. */
const calibrationMillis = 20;
/** A wall clock that is set back by less than this is only slewing: stamps wait for it. */
const slewMicros = 1_000_000;

export class MessageClock {
  readonly #clock: Clock;
  #calibratedMillis = Number.NEGATIVE_INFINITY;
  /** Wall time in micros when the monotonic clock was at zero. */
  #originMicros = 0;
  #lastMicros = 0;
  #round = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * The time of a message. The clock is looked at for the first message of a round; those behind it, which came with it,
   * get a microsecond more each. Round 0 is looked at each time.
   */
  stamp(round: number): number {
    if (round !== 0 && round === this.#round) {
      this.#lastMicros += 1;
      return this.#lastMicros;
    }
    this.#round = round;
    return this.nowMicros();
  }

  /** Of `count` messages that follow one which was stamped in this round: gives the first, the others come behind it. */
  stampRun(count: number): number {
    const first = this.#lastMicros + 1;
    this.#lastMicros += count;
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
