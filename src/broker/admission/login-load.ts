// Measures the time that the event loop spends on checking logins. While it verifies the signatures
// of thousands of clients, input that was sent in time may be unread when a timeout expires.

import type { Clock } from "../../ports/clock.ts";

/** The server is behind if checks have taken more than this share of a wait. */
const maxCheckShare = 0.2;
/** The server is also behind if it notices a deadline this late, as during many TLS handshakes. */
const maxLatenessMillis = 250;

/** A wait for input from a client or a service. */
export interface LoginWait {
  readonly startMillis: number;
  readonly timeoutMillis: number;
  /** The time that all checks had taken when the wait began. */
  readonly checkMillis: number;
}

export class LoginLoad {
  readonly #clock: Pick<Clock, "monotonicMillis">;
  #checkMillis = 0;

  constructor(clock: Pick<Clock, "monotonicMillis">) {
    this.#clock = clock;
  }

  /** Counts the time of the synchronous part of `check`. */
  measure<Value>(check: () => Value): Value {
    const startMillis = this.#clock.monotonicMillis();
    const value = check();
    this.#checkMillis += this.#clock.monotonicMillis() - startMillis;
    return value;
  }

  beginWait(timeoutMillis: number): LoginWait {
    const startMillis = this.#clock.monotonicMillis();
    return { startMillis, timeoutMillis, checkMillis: this.#checkMillis };
  }

  /** Whether the server itself may be the reason why the input has not arrived. */
  wasBehind({ startMillis, timeoutMillis, checkMillis }: LoginWait): boolean {
    const waitedMillis = this.#clock.monotonicMillis() - startMillis;
    return (
      this.#checkMillis - checkMillis > Math.max(waitedMillis, maxLatenessMillis) * maxCheckShare ||
      waitedMillis > timeoutMillis + maxLatenessMillis
    );
  }
}
