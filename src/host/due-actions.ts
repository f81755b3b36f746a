// Runs timer callbacks within a turn's time budget. Thousands of timers, such as consumer heartbeats, may fire at once; those
// that exceed the budget run in later turns, in order.

import type { TurnWork } from "../base/turn-work.ts";

/** A timer callback. Disposing cancels it, even if the timer has fired and the callback is queued for a later turn. */
export class DueAction implements Disposable {
  readonly #work: TurnWork;
  readonly #action: () => void;
  #timer: ReturnType<typeof setTimeout> | null = null;
  #isCancelled = false;

  constructor(work: TurnWork, action: () => void) {
    this.#work = work;
    this.#action = action;
  }

  /** Sets the timer that calls `be` when the action is due. */
  set timer(timer: ReturnType<typeof setTimeout>) {
    this.#timer = timer;
  }

  be(): void {
    const work = this.#work;
    if (work.isEmpty && !work.isSpent) {
      this.#action();
    } else {
      work.add(() => {
        if (!this.#isCancelled) {
          this.#action();
        }
      });
    }
  }

  [Symbol.dispose](): void {
    this.#isCancelled = true;
    if (this.#timer !== null) {
      clearTimeout(this.#timer);
    }
  }
}
