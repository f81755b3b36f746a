// Schedules work that is too long for one turn of the event loop as short steps. Each turn runs as many queued steps as its time
// budget allows, and the next turn continues with the rest, round-robin.

import { TurnBudget, type TurnClock } from "./turn-budget.ts";

/** Must take at most a millisecond. Returns true if work remains; it is then requeued at the back for a later turn. */
export type Step = () => unknown;

/** The queue is compacted when this many finished steps have accumulated at its front. */
const maxFinishedSteps = 1024;

export class TurnWork {
  readonly #budget: TurnBudget;
  readonly #wake: (run: () => void) => void;
  readonly #run: () => void;
  readonly #steps: Step[] = [];
  /** Index of the next step to run. Earlier entries are finished. */
  #next = 0;
  #isAwake = false;

  /** `wake` must call its argument at the next end of a turn. */
  constructor(clock: TurnClock, wake: (run: () => void) => void, millis?: number) {
    this.#budget = new TurnBudget(clock, millis);
    this.#wake = wake;
    this.#run = (): void => this.run();
  }

  /** Queues the step for a later turn, after all steps already queued. */
  add(step: Step): void {
    this.#steps.push(step);
    this.#stayAwake();
  }

  /** Runs the action immediately if this turn's budget allows, and otherwise queues it. */
  doInTime(action: () => void): void {
    this.begin(() => {
      action();
      return false;
    });
  }

  /** Like `add`, but runs the first step immediately if this turn's budget allows. */
  begin(step: Step): void {
    if (this.isSpent || step() === true) {
      this.add(step);
    }
  }

  get isEmpty(): boolean {
    return this.#steps.length === 0;
  }

  /** True if this turn's budget is used up, in which case callers should queue work instead of running it. */
  get isSpent(): boolean {
    // Schedule `run`, which renews the budget at the end of the turn.
    this.#stayAwake();
    return this.#budget.isSpent;
  }

  /** Runs one turn's steps. At least one step runs, even if immediate work has used up the budget. */
  run(): void {
    const budget = this.#budget;
    this.#isAwake = true;
    // Steps added during this run wait for the next turn.
    const end = this.#steps.length;
    let isOver = end > 0 && budget.isSpent;
    for (let done = 0; this.#next < end && (done === 0 || !isOver); done++) {
      this.#doNext();
      isOver = budget.isSpent;
    }
    budget.renew();
    this.#moveUp();
  }

  /** Runs every queued step once, ignoring the budget. Used when no other work needs to run any more. */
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
    if (this.#steps.length === 0) {
      return;
    }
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
