// Runs the long work that follows a failure over several turns.

import { type Gradual, inTurns } from "../../base/gradual.ts";
import { TurnWork } from "../../base/turn-work.ts";
import type { InternalClient } from "../../broker/internal-client.ts";
import type { HoldingDeps } from "./holding-deps.ts";

/** The entries of the traffic log that one step handles. */
export const stepEntries = 512;

export class AccountWork implements Disposable {
  readonly #deps: HoldingDeps;
  readonly #turns: TurnWork;
  #isStopped = false;

  constructor(deps: HoldingDeps) {
    this.#deps = deps;
    this.#turns = new TurnWork(deps.clock, (run) => deps.timers.endOfTurn(run));
  }

  /** The work ends early if the account is closed. */
  run(account: string, work: (client: InternalClient) => Gradual<void>): void {
    const { clientOf } = this.#deps;
    const client = clientOf(account);
    if (client !== null) {
      inTurns(work(client), this.#turns, () => !this.#isStopped && clientOf(account) === client);
    }
  }

  [Symbol.dispose](): void {
    this.#isStopped = true;
  }
}
