// Provides an event loop for tests, whose clock advances only through simulated work.

import { TurnWork } from "../../../src/base/turn-work.ts";

export class Loop {
  now = 0;
  turns = 0;
  longestMillis = 0;
  readonly #ends: (() => void)[] = [];
  readonly work: TurnWork = new TurnWork({ monotonicMillis: () => this.now }, (run) =>
    this.#ends.push(run),
  );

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
