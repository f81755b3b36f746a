// Logs how far the recovery of a stream has got, so that an operator can tell a long start from a
// hung one.

import type { Clock } from "../ports/clock.ts";
import type { Log } from "../ports/log.ts";

/** A recovery that ends within this time logs no progress. */
const intervalMillis = 2000;

export class RecoveryProgress {
  readonly #log: Log;
  readonly #clock: Clock;
  readonly #name: string;
  #loggedMillis: number;

  constructor({ log, clock }: { readonly log: Log; readonly clock: Clock }, name: string) {
    this.#log = log;
    this.#clock = clock;
    this.#name = name;
    this.#loggedMillis = clock.monotonicMillis();
  }

  note(activity: string, done: number, total: number): void {
    const now = this.#clock.monotonicMillis();
    if (now - this.#loggedMillis >= intervalMillis) {
      this.#loggedMillis = now;
      const percent = Math.floor((100 * done) / Math.max(total, done, 1));
      this.#log.notice(`  Restoring stream '${this.#name}': ${activity}, ${percent}% done`);
    }
  }
}
