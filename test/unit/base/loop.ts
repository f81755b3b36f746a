// Provides an event loop for tests, whose clock advances only through simulated work.

import { type JobQueue, Scheduler } from "../../../src/base/scheduler.ts";

export class Loop {
  now = 0;
  turns = 0;
  longestMillis = 0;
  readonly #ends: (() => void)[] = [];
  readonly scheduler: Scheduler = new Scheduler(
    { monotonicMillis: () => this.now },
    { endOfTurn: (run) => this.#ends.push(run) },
  );
  readonly work: JobQueue = this.scheduler.background;

  /** Returns whether there was any work to do. */
  turn(): boolean {
    const ends = this.#ends.splice(0);
    const before = this.now;
    for (const end of ends) {
      end();
    }
    this.turns += 1;
    this.longestMillis = Math.max(this.longestMillis, this.now - before);
    return ends.length > 0;
  }

  finish(): void {
    while (this.turn()) {
      // The loop condition runs one turn at a time.
    }
  }
}
