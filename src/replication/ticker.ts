// Generates the replication ticks. While nothing needs them, several are delivered at once so that
// an idle server wakes up less often.

import type { Timers } from "../ports/timers.ts";

/** The length of a Raft tick. */
export const raftTickMillis = 100;

export interface TickerOptions {
  readonly timers: Timers;
  readonly tickMillis: number;
  /** The number of ticks that are delivered at once while at rest. */
  readonly restTicks: number;
  /**
   * With "shared", ticks at rest use the timer that all periodic tasks share, so the first batch
   * may come early. See `Timers.every`.
   */
  readonly restSchedule?: "shared";
  readonly isAtRest: () => boolean;
  readonly onTick: () => void;
}

export class Ticker implements Disposable {
  readonly #options: TickerOptions;
  #timer: Disposable | null = null;
  #isResting = false;

  constructor(options: TickerOptions) {
    this.#options = options;
  }

  start(): void {
    const { timers, tickMillis, restTicks, restSchedule, isAtRest, onTick } = this.#options;
    this.#timer?.[Symbol.dispose]();
    this.#isResting = isAtRest();
    const ticks = this.#isResting ? restTicks : 1;
    const isShared = this.#isResting && restSchedule === "shared";
    const deliver = (): void => {
      for (let tick = 0; tick < ticks && this.#timer === timer; tick++) {
        onTick();
      }
      if (this.#timer === timer && !(isShared && isAtRest())) {
        this.start();
      }
    };
    const millis = tickMillis * ticks;
    const timer = isShared
      ? timers.every(millis, deliver, "shared")
      : timers.after(millis, deliver);
    this.#timer = timer;
  }

  /** Returns to the normal tick rate if something now needs ticks. */
  wake(): void {
    if (this.#timer !== null && this.#isResting && !this.#options.isAtRest()) {
      this.start();
    }
  }

  get isRunning(): boolean {
    return this.#timer !== null;
  }

  [Symbol.dispose](): void {
    this.#timer?.[Symbol.dispose]();
    this.#timer = null;
  }
}
