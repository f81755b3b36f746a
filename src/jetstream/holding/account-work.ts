// Runs the long work that follows a failure over several turns.

import type { Gradual } from "../../base/gradual.ts";
import type { JobQueue } from "../../base/scheduler.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { HoldingDeps } from "./holding-deps.ts";

/** The entries of the traffic log that one step handles. */
export const stepEntries = 512;

export class AccountWork implements Disposable {
  readonly #deps: HoldingDeps;
  readonly #turns: JobQueue;
  #isStopped = false;

  constructor(deps: HoldingDeps) {
    this.#deps = deps;
    this.#turns = deps.timers.scheduler.recovery;
  }

  /** The work ends early if the account is closed. */
  run(account: string, work: (client: InternalClient) => Gradual<void>): void {
    const { clientOf } = this.#deps;
    const client = clientOf(account);
    if (client !== null) {
      this.#turns.run(
        "failover",
        work(client),
        () => !this.#isStopped && clientOf(account) === client,
      );
    }
  }

  [Symbol.dispose](): void {
    this.#isStopped = true;
  }
}
