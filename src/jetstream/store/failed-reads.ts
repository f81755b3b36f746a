// Counts the reads that a disk refused, and tells the log of them now and then.

import { ServerError } from "../../base/server-error.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";

/** A disk that fails is told of no more often. */
const logIntervalMillis = 10_000;

export class FailedReads {
  count = 0;
  readonly #deps: LogDeps;
  readonly #name: string;
  #loggedMillis = Number.NEGATIVE_INFINITY;

  /** `name`: whose messages they are. */
  constructor(deps: LogDeps, name: string) {
    this.#deps = deps;
    this.#name = name;
  }

  /** What is there could not be read. Throws what is no failure of the world. */
  add(failure: unknown): void {
    if (!(failure instanceof ServerError)) {
      throw failure;
    }
    this.count++;
    const { clock, log } = this.#deps;
    const now = clock.monotonicMillis();
    if (now - this.#loggedMillis >= logIntervalMillis) {
      this.#loggedMillis = now;
      log.error(
        `JetStream: ${this.#name}: messages are temporarily unreadable: ${failure.message}`,
      );
    }
  }
}
