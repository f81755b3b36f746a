// Counts the reads that failed with a disk error, and logs them at a limited rate.

import { ServerError } from "../../base/server-error.ts";
import type { LogDeps } from "../../storage/log/log-deps.ts";

/** The minimum interval between two log lines. */
const logIntervalMillis = 10_000;

export class FailedReads {
  count = 0;
  readonly #deps: LogDeps;
  readonly #name: string;
  #loggedMillis = Number.NEGATIVE_INFINITY;

  /** `name` identifies the stream in log lines. */
  constructor(deps: LogDeps, name: string) {
    this.#deps = deps;
    this.#name = name;
  }

  /** Records a failed read. Rethrows anything other than a ServerError, since that is a bug. */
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
