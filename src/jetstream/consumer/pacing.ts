// Computes how long a delivery must wait to respect the rate limit and, with the "original" replay
// policy, the intervals at which the messages were stored. The caller passes in the time.

import { microsPerMilli, millisPerSecond } from "../../base/time-units.ts";

const bitsPerByte = 8;

export class Pacing {
  #bytesPerMilli = 0;
  #burst = 0;
  /** The token bucket: the number of bytes that may be sent now. */
  #allowance = 0;
  #filledAt = 0;
  #replaysUpTo = 0;
  #lastMicros = 0;
  #lastSentAt = 0;

  /** A rate of 0 means unlimited. `burst` is the number of bytes that may be sent at once. */
  setRate(bitsPerSecond: number, burst: number, now: number): void {
    this.#bytesPerMilli = Math.floor(bitsPerSecond / bitsPerByte) / millisPerSecond;
    this.#burst = burst;
    this.#allowance = burst;
    this.#filledAt = now;
  }

  /** Replays the messages up to this sequence at their original intervals. 0 turns replay off. */
  replayUpTo(sequence: number): void {
    this.#replaysUpTo = sequence;
    this.#lastMicros = 0;
  }

  /** Returns how many milliseconds the message must still wait. */
  waitFor(sequence: number, timeMicros: number, size: number, now: number): number {
    return Math.max(this.#replayWait(sequence, timeMicros, now), this.#rateWait(size, now));
  }

  sent(timeMicros: number, size: number, now: number): void {
    this.#allowance -= size;
    this.#lastMicros = timeMicros;
    this.#lastSentAt = now;
  }

  #replayWait(sequence: number, timeMicros: number, now: number): number {
    if (this.#replaysUpTo === 0) {
      return 0;
    }
    if (sequence > this.#replaysUpTo) {
      this.#replaysUpTo = 0;
      return 0;
    }
    const apart = (timeMicros - this.#lastMicros) / microsPerMilli;
    return this.#lastMicros === 0 || apart <= 1 ? 0 : this.#lastSentAt + apart - now;
  }

  #rateWait(size: number, now: number): number {
    if (this.#bytesPerMilli === 0) {
      return 0;
    }
    const filled = this.#allowance + (now - this.#filledAt) * this.#bytesPerMilli;
    this.#allowance = Math.min(this.#burst, filled);
    this.#filledAt = now;
    // A message larger than the burst is sent once the bucket is full.
    return (Math.min(size, this.#burst) - this.#allowance) / this.#bytesPerMilli;
  }
}
