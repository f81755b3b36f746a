// Logs API requests that took long, and where the time went: in the queue, in processing, or waiting for the disk or other
// servers. It does not affect how requests are executed.

import { goDuration } from "../../base/go-time.ts";
import { nanosPerMilli } from "../../base/time-units.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Log } from "../../ports/log.ts";
import type { ApiCall } from "./api-call.ts";

/** Requests are logged from this duration on. Clients usually time out after five seconds. */
const slowMillis = 1000;
/** The minimum interval between log lines. Slow requests in between are only counted. */
const quietMillis = 1000;

export type Serve = (call: ApiCall) => void;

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
  watch(call: ApiCall, serve: Serve): Serve {
    const made = this.#clock.monotonicMillis();
    let begun = made;
    let worked: number | null = null;
    call.onAnswered = (): void => {
      const end = this.#clock.monotonicMillis();
      if (end - made >= slowMillis) {
        const work = worked ?? end - begun;
        this.#warn(call.subject, [begun - made, work, end - begun - work]);
      }
    };
    return (one): void => {
      begun = this.#clock.monotonicMillis();
      serve(one);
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
      `${shown(waited)} queued behind other requests`,
      `${shown(worked)} processing`,
      `${shown(later)} waiting for disk, other servers or deferred work`,
    ];
    const others =
      this.#suppressed === 0
        ? ""
        : `; ${this.#suppressed} more slow requests since the last report`;
    const whole = shown(waited + worked + later);
    this.#log.warn(
      `JetStream API request ${JSON.stringify(subject)} took ${whole}: ${parts.join(", ")}${others}`,
    );
    this.#loggedMillis = now;
    this.#suppressed = 0;
  }
}

function shown(millis: number): string {
  return goDuration(Math.round(millis) * nanosPerMilli);
}
