// Logs API requests that took long, and where the time went: in the queue, in processing, or
// waiting for the disk or other servers. It does not affect how requests are executed.

import { nanosPerMilli } from "../../base/time-units.ts";
import { goDuration } from "../../formats/go-time.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { ApiCall } from "./api-call.ts";

/** Requests are logged from this duration on. Clients usually time out after five seconds. */
const slowMillis = 1000;
/** The minimum interval between log lines. Slow requests in between are only counted. */
const quietMillis = 1000;

export class SlowRequests {
  readonly #clock: Clock;
  readonly #log: Log;
  #loggedMillis = Number.NEGATIVE_INFINITY;
  #suppressed = 0;

  constructor(clock: Clock, log: Log) {
    this.#clock = clock;
    this.#log = log;
  }

  /** Returns a wrapper of `serve` that times the request. */
  watch(call: ApiCall, serve: () => void): () => void {
    const queued = this.#clock.monotonicMillis();
    let begun = queued;
    let worked: number | null = null;
    call.onAnswered = (): void => {
      const end = this.#clock.monotonicMillis();
      if (end - queued >= slowMillis) {
        const work = worked ?? end - begun;
        this.#warn(call.subject, [begun - queued, work, end - begun - work]);
      }
    };
    return (): void => {
      begun = this.#clock.monotonicMillis();
      serve();
      worked = this.#clock.monotonicMillis() - begun;
    };
  }

  #warn(subject: string, [waited, worked, later]: readonly [number, number, number]): void {
    const now = this.#clock.monotonicMillis();
    if (now - this.#loggedMillis < quietMillis) {
      this.#suppressed++;
      return;
    }
    const parts = [
      `${durationText(waited)} queued behind other requests`,
      `${durationText(worked)} processing`,
      `${durationText(later)} waiting for disk, other servers or deferred work`,
    ];
    const others =
      this.#suppressed === 0
        ? ""
        : `; ${this.#suppressed} more slow requests since the last report`;
    const whole = durationText(waited + worked + later);
    this.#log.warn(
      `JetStream API request ${JSON.stringify(subject)} took ${whole}: ${parts.join(", ")}${others}`,
    );
    this.#loggedMillis = now;
    this.#suppressed = 0;
  }
}

function durationText(millis: number): string {
  return goDuration(Math.round(millis) * nanosPerMilli);
}
