// Work that is too long for one turn of the event loop, cut into steps: in each turn as many jobs get a step as its budget
// allows, and the next turn goes on with those behind them. It does not know what a step does.

import { TurnBudget, type TurnClock } from "./turn-budget.ts";

/** A millisecond at most. Gives true when there is more to do: it is called again in a later turn, behind the others. */
export type Step = () => unknown;

/** So many places of steps that are done are kept before the others move up. */
const maxFinishedSteps = 1024;

export class TurnWork {
  readonly #budget: TurnBudget;
  readonly #wake: (run: () => void) => void;
  readonly #run: () => void;
  readonly #steps: Step[] = [];
  /** Those before it are done. */
  #next = 0;
  #isAwake = false;

  /** `wake` has its argument called at the next end of a turn. */
  constructor(clock: TurnClock, wake: (run: () => void) => void, millis?: number) {
    this.#budget = new TurnBudget(clock, millis);
    this.#wake = wake;
    this.#run = (): void => this.run();
  }

  /** The step is called in a later turn, behind all that wait. */
  add(step: Step): void {
    this.#steps.push(step);
    this.#stayAwake();
  }

  /** At once while the turn has time for it, else as the step of a later one. */
  doInTime(action: () => void): void {
    this.begin(() => {
      action();
      return false;
    });
  }

  /** As add, but the first step is made at once while the turn has time for it. */
  begin(step: Step): void {
    if (this.isSpent || step() === true) {
      this.add(step);
    }
  }

  get isEmpty(): boolean {
    return this.#steps.length === 0;
  }

  /** Whether this turn's time is over: who would do something at once adds it instead. */
  get isSpent(): boolean {
    // Somebody must say that the turn is over.
    this.#stayAwake();
    return this.#budget.isSpent;
  }

  /** The steps of one turn: at least one, also when all of its time went to what was done at once. */
  run(): void {
    const budget = this.#budget;
    this.#isAwake = true;
    // What is added meanwhile is of the turn after.
    const end = this.#steps.length;
    let isOver = budget.isSpent;
    for (let done = 0; this.#next < end && (done === 0 || !isOver); done++) {
      this.#doNext();
      isOver = budget.isSpent;
    }
    budget.renew();
    this.#moveUp();
  }

  /** A step for all that wait now, however long that takes: when nobody else is to have a turn any more. */
  runAll(): void {
    for (const end = this.#steps.length; this.#next < end; ) {
      this.#doNext();
    }
    this.#moveUp();
  }

  #doNext(): void {
    const step = this.#steps[this.#next];
    this.#next++;
    if (step?.() === true) {
      this.#steps.push(step);
    }
  }

  #moveUp(): void {
    this.#isAwake = false;
    if (this.#next === this.#steps.length || this.#next >= maxFinishedSteps) {
      this.#steps.splice(0, this.#next);
      this.#next = 0;
    }
    if (this.#steps.length > 0) {
      this.#stayAwake();
    }
  }

  #stayAwake(): void {
    if (!this.#isAwake) {
      this.#isAwake = true;
      this.#wake(this.#run);
    }
  }
}
