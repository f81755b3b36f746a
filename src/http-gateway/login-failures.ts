// Limits the guessing of passwords and tokens, for each address and user name.

import type { Host } from "../ports/host.ts";
import { HttpFailure } from "./http-failure.ts";

const maxLoginFailures = 10;
const failureMillis = 60_000;
const maxFailureCounters = 100_000;
const lockedOut = new HttpFailure(429, "too many failed logins: try again in a minute", {
  headers: { "retry-after": "60" },
});

/** A login with a secret that can be guessed. Both keys are digests that include the address. */
export interface Attempt {
  /** All tokens count as one user. */
  readonly userKey: string;
  /** Null for a password. */
  readonly tokenKey: string | null;
}

export class LoginFailures {
  readonly #clock: Pick<Host["clock"], "monotonicMillis">;
  /** In the order of their expiry. */
  readonly #counters: Map<string, { count: number; readonly untilMillis: number }> = new Map();

  constructor(clock: Pick<Host["clock"], "monotonicMillis">) {
    this.#clock = clock;
  }

  /** Throws during a lockout, whether or not the secret is right. */
  check(attempt: Attempt | null): void {
    if (attempt === null || this.#counters.size === 0) {
      return;
    }
    for (const key of [attempt.userKey, attempt.tokenKey ?? ""]) {
      const { count = 0, untilMillis = 0 } = this.#counters.get(key) ?? {};
      if (count >= maxLoginFailures && untilMillis > this.#clock.monotonicMillis()) {
        throw lockedOut;
      }
    }
  }

  /** A repeated token is not a new guess, so it locks out only itself. */
  add({ userKey, tokenKey }: Attempt): void {
    if (tokenKey === null || this.#increment(tokenKey) === 1) {
      this.#increment(userKey);
    }
  }

  #increment(key: string): number {
    const now = this.#clock.monotonicMillis();
    for (const [oldest, { untilMillis }] of this.#counters) {
      if (untilMillis > now && this.#counters.size < maxFailureCounters) {
        break;
      }
      this.#counters.delete(oldest);
    }
    return ++this.#counters.getOrInsert(key, { count: 0, untilMillis: now + failureMillis }).count;
  }
}
