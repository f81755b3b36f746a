// Reloads one after the other, beside everything else that the server does, or at once for who cannot wait.

import { atOnce, type Gradual, overTurns } from "../base/gradual.ts";
import { StartError } from "../base/start-error.ts";
import { TurnWork } from "../base/turn-work.ts";
import type { Options } from "../config/options/options.ts";
import { ReloadRefused, reload } from "./reload.ts";
import type { Server } from "./server.ts";

/** Of a turn: nobody but the operator waits for it. */
export const reloadBudgetMillis = 2;

export class ReloadQueue implements Disposable {
  readonly #reload: () => Gradual<void>;
  readonly #turns: TurnWork;
  /** The one that runs, or is about to. */
  #running: Promise<void> | null = null;
  /** The one behind it. */
  #next: Promise<void> | null = null;
  #isStopped = false;

  /** `adopt` makes new options the server's. */
  constructor(
    server: Server,
    read: (() => Gradual<Options>) | null,
    adopt: (next: Options) => void,
  ) {
    const { clock, timers } = server.host;
    this.#reload = () => {
      if (read === null) {
        throw new StartError("reload", "there is no configuration file to reload");
      }
      return reload(server, read, adopt);
    };
    this.#turns = new TurnWork(clock, (run) => timers.endOfTurn(run), reloadBudgetMillis);
  }

  /**
   * Throws ServerError when the new configuration cannot be had; the old one stays in force, whole. A reload that runs already
   * finds out and begins anew.
   */
  now(): void {
    atOnce(this.#reload());
  }

  /**
   * The same beside what the server does; rejects where now() throws. A reload that runs may have read what was changed since:
   * who asks meanwhile gets the next one, together with all others who do.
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

  [Symbol.dispose](): void {
    this.#isStopped = true;
  }
}
