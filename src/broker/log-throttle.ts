// Lets a log line that a crowd of clients causes through once in a while instead of once per client.

import type { Clock } from "../ports/clock.ts";

/** The same statement is said again after so long. */
const quietMillis = 1000;
/** So many statements are remembered; a crowd with different words must not eat the memory. */
const maxRememberedMessages = 1000;

export class LogThrottle {
  readonly #clock: Clock;
  readonly #loggedAt: Map<string, number> = new Map();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether it may be said now; if so it counts as said. */
  allows(statement: string): boolean {
    const now = this.#clock.monotonicMillis();
    const said = this.#loggedAt.get(statement);
    if (said !== undefined && now - said < quietMillis) {
      return false;
    }
    if (this.#loggedAt.size >= maxRememberedMessages) {
      this.#loggedAt.clear();
    }
    this.#loggedAt.set(statement, now);
    return true;
  }
}
