// Queues consumer work, such as resumed deliveries and state writes, to run at the end of a turn, before stores write and
// outboxes are flushed. Work that exceeds the turn's time budget is left for the next turn.

import type { TurnClock } from "../../base/turn-budget.ts";
import { type Step, TurnWork } from "../../base/turn-work.ts";
import type { Timers } from "../../ports/timers.ts";

/** How long non-urgent work is delayed so that it can be batched. */
const laterMillis = 100;

export class TurnQueue {
  readonly #timers: Timers | null;
  readonly #work: TurnWork;
  #later: (() => void)[] = [];

  /** `wake` requests an end of turn, at which run() must be called. Without `timers`, `addLater` does not delay its actions. */
  constructor(clock: TurnClock, wake: () => void, timers: Timers | null = null) {
    this.#work = new TurnWork(clock, wake);
    this.#timers = timers;
  }

  /** Runs the step at the end of a turn, and again while it returns true. One added by another step waits for the next turn. */
  add(step: Step): void {
    this.#work.add(step);
  }

  /** Runs the action once at the end of a turn, after up to `laterMillis`. */
  addLater(action: () => void): void {
    if (this.#timers === null) {
      this.add(action);
    } else if (this.#later.push(action) === 1) {
      this.#timers.after(laterMillis, () => {
        const due = this.#later;
        this.#later = [];
        for (const one of due) {
          this.add(one);
        }
      });
    }
  }

  get isEmpty(): boolean {
    return this.#work.isEmpty;
  }

  /**
   * Whether consumers have used up their shared time budget for this turn. If so, work should be queued instead of run directly.
   */
  get isSpent(): boolean {
    return this.#work.isSpent;
  }

  run(): void {
    this.#work.run();
  }

  /** Runs all queued work regardless of the budget. Used when there will be no further turn. */
  runAll(): void {
    this.#work.runAll();
  }
}
