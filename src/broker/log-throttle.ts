// Rate-limits a log message that many clients cause at once, so that it is not logged once per
// client.

import type { Clock } from "../ports/clock.ts";

/** The minimum interval between identical messages. */
const quietMillis = 1000;
/** Limits the memory used when there are many distinct messages. */
const maxRememberedMessages = 1000;

export class LogThrottle {
  readonly #clock: Clock;
  readonly #loggedAt: Map<string, number> = new Map();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether the message may be logged now. If so, it is recorded as logged. */
  allows(statement: string): boolean {
    const now = this.#clock.monotonicMillis();
    const lastMillis = this.#loggedAt.get(statement);
    if (lastMillis !== undefined && now - lastMillis < quietMillis) {
      return false;
    }
    if (this.#loggedAt.size >= maxRememberedMessages) {
      this.#loggedAt.clear();
    }
    this.#loggedAt.set(statement, now);
    return true;
  }
}
