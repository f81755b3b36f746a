// Provides message timestamps in microseconds, cheaply enough to call for each message. It reads
// the wall clock every few milliseconds and interpolates with the monotonic clock in between. If
// the host's clock and the majority's differ, either may be wrong, so messages are stamped by the
// later one and expire by the earlier one.

import { bigNanosPerMicro, microsPerMilli } from "../../../base/time-units.ts";
import type { Clock } from "../../../ports/clock.ts";

/**
 * The interval between wall clock readings. A jump of the wall clock is noticed up to this much
 * later.
 */
const calibrationMillis = 20;
/**
 * A smaller change of the wall clock is slewing, not a step. If it goes back, timestamps stop
 * advancing until it catches up.
 */
const slewMicros = 1_000_000;

/**
 * The wall clock has moved by `stepMicros` relative to the monotonic clock, and now reads
 * `nowMicros`.
 */
export type OnStep = (nowMicros: number, stepMicros: number) => void;

export class MessageClock {
  /** The last timestamp that was reserved since the clock stepped, or 0. */
  lastStampMicros = 0;
  readonly #clock: Clock;
  readonly #onStep: OnStep;
  #calibratedMillis = Number.NEGATIVE_INFINITY;
  /** The wall time in microseconds at which the monotonic clock was zero. */
  #originMicros = 0;
  /** How far timestamps are ahead of `nowMicros`. */
  #aheadMicros = 0;
  #lastMicros = 0;
  #round = 0;

  constructor(clock: Clock, onStep: OnStep) {
    this.#onStep = onStep;
    this.#clock = clock;
  }

  /**
   * Reserves the timestamps of `count` messages and returns the first. A round is a set of messages
   * that arrived together. The clock is read for the first of them, and each later one is stamped
   * one microsecond after the previous. For round 0 the clock is always read.
   */
  stamp(round: number, count = 1): number {
    const first = round !== 0 && round === this.#round ? this.#lastMicros + 1 : this.nowMicros();
    this.#round = round;
    this.#lastMicros = first + count - 1;
    this.lastStampMicros = this.#lastMicros;
    return first + this.#aheadMicros;
  }

  /** Whether the timestamps are in the future of `nowMicros`. */
  get stampsAhead(): boolean {
    return this.#aheadMicros > 0;
  }

  nowMicros(): number {
    const monotonic = this.#clock.monotonicMillis();
    if (monotonic - this.#calibratedMillis >= calibrationMillis) {
      this.#calibrate(monotonic);
    }
    const now = Math.floor(this.#originMicros + monotonic * microsPerMilli);
    const isSlewing = now < this.#lastMicros && now > this.#lastMicros - slewMicros;
    if (!isSlewing) {
      this.#lastMicros = now;
    }
    return this.#lastMicros;
  }

  /** Notices a step of the wall clock now, instead of at the next reading that is due. */
  refresh(): void {
    this.#calibrate(this.#clock.monotonicMillis());
  }

  #calibrate(monotonic: number): void {
    const isFirst = this.#calibratedMillis === Number.NEGATIVE_INFINITY;
    const offset = (this.#clock.offsetMillis ?? 0) * microsPerMilli;
    const wall = Number(this.#clock.wallNanos() / bigNanosPerMicro) + Math.min(offset, 0);
    // The offset varies slightly between readings, and timestamps must keep ascending.
    if (Math.abs(Math.abs(offset) - this.#aheadMicros) >= slewMicros) {
      this.#aheadMicros = Math.abs(offset);
    }
    const origin = wall - monotonic * microsPerMilli;
    const step = Math.round(origin - this.#originMicros);
    this.#calibratedMillis = monotonic;
    this.#originMicros = origin;
    if (!isFirst && Math.abs(step) >= slewMicros) {
      this.#lastMicros = 0;
      this.#onStep(wall, step);
      this.lastStampMicros = 0;
    }
  }
}
