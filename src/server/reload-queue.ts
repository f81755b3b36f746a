// Runs configuration reloads one at a time, either spread over turns while the server keeps serving, or synchronously.

import { atOnce, type Gradual, overTurns } from "../base/gradual.ts";
import { TurnWork } from "../base/turn-work.ts";
import type { Host } from "../ports/host.ts";
import { ReloadRefused } from "./reload.ts";
import type { Service } from "./service.ts";

/** Time per turn spent on a reload. It can be small because only the operator waits for the result. */
export const reloadBudgetMillis = 2;

export class ReloadQueue implements Service {
  readonly #reload: () => Gradual<void>;
  readonly #turns: TurnWork;
  /** The reload that is running or about to run. */
  #running: Promise<void> | null = null;
  /** The reload queued after the running one. */
  #next: Promise<void> | null = null;
  #isStopped = false;

  constructor({ clock, timers }: Host, reload: () => Gradual<void>) {
    this.#reload = reload;
    this.#turns = new TurnWork(clock, (run) => timers.endOfTurn(run), reloadBudgetMillis);
  }

  /**
   * Reloads synchronously. Throws ServerError if the new configuration is rejected; the old one then stays fully in effect. A
   * reload that is already running detects the change and starts again.
   */
  now(): void {
    atOnce(this.#reload());
  }

  /**
   * Reloads in the background, and rejects where `now` throws. A running reload may have read the files before the caller changed
   * them, so all callers that arrive meanwhile share the next reload.
   */
  add(): Promise<void> {
    if (this.#running === null) {
      return this.#run();
    }
    const next = (): Promise<void> => {
      this.#next = null;
      return this.#run();
    };
    this.#next ??= this.#running.then(next, next);
    return this.#next;
  }

  #run(): Promise<void> {
    const done = overTurns(this.#unlessStopped(), this.#turns).finally(() => {
      this.#running = this.#next;
    });
    this.#running = done;
    return done;
  }

  *#unlessStopped(): Gradual<void> {
    const work = this.#reload();
    while (work.next().done !== true) {
      yield;
      if (this.#isStopped) {
        throw new ReloadRefused("reload", "the server is shutting down");
      }
    }
  }

  stop(): void {
    this.#isStopped = true;
  }
}
