// Measures event loop delay, which is how long a message could have waited to be processed. It
// takes ten samples a second, or one while the server is at rest.

import { Histogram } from "../base/histogram.ts";
import type { Clock } from "../ports/clock.ts";
import type { Timers } from "../ports/timers.ts";

const tickMillis = 100;
const boundsMillis: readonly number[] = [1, 5, 10, 25, 50, 100, 250, 500, 1000, 5000];

export class LoopDelay implements Disposable {
  /** In milliseconds. */
  readonly delays: Histogram = new Histogram(boundsMillis);
  readonly #timer: Disposable;

  constructor(clock: Pick<Clock, "monotonicMillis">, timers: Pick<Timers, "every">) {
    let before = clock.monotonicMillis();
    const sample = (plannedMillis = tickMillis): void => {
      const now = clock.monotonicMillis();
      this.delays.add(Math.max(0, now - before - plannedMillis));
      before = now;
    };
    this.#timer = timers.every(tickMillis, sample, "shared");
  }

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]();
  }
}
