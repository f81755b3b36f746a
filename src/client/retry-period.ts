// Paces the attempts of work that has met an election, and ends them after a limited time.

import { backoffMillis } from "../base/backoff.ts";
import type { Host } from "../ports/host.ts";

const firstDelayMillis = 100;
const maxDelayMillis = 500;

export type RetryDeps = Pick<Host, "clock" | "timers">;

export class RetryPeriod {
  readonly #deps: RetryDeps;
  readonly #endMillis: number;
  #delays = 0;

  /** The period begins now. */
  constructor(deps: RetryDeps, millis: number) {
    this.#deps = deps;
    this.#endMillis = deps.clock.monotonicMillis() + millis;
  }

  get isOver(): boolean {
    return this.#deps.clock.monotonicMillis() > this.#endMillis;
  }

  /** Resolves when the next attempt is due. */
  delay(): Promise<void> {
    const millis = backoffMillis(firstDelayMillis, maxDelayMillis, this.#delays++);
    return new Promise((resolve) => this.#deps.timers.after(millis, resolve));
  }
}
