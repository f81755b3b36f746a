// Measures event loop delay, which is how long a message could have waited to be processed. It costs one timer, whatever the
// load.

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
    this.#timer = timers.every(tickMillis, () => {
      const now = clock.monotonicMillis();
      this.delays.add(Math.max(0, now - before - tickMillis));
      before = now;
    });
  }

  [Symbol.dispose](): void {
    this.#timer[Symbol.dispose]();
  }
}
