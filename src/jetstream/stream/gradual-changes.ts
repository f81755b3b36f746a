// Runs changes that touch too many messages for one turn: at most one step per turn, and one change after the other.

import type { TurnWork } from "../../base/turn-work.ts";

/** The most messages that one step removes. That takes a few milliseconds at most. */
export const maxRemovalsPerStep = 250;
/** After this many steps, the next one waits until their entries are applied. This bounds the work of one commit. */
const maxUnappliedSteps = 16;

/** Returns whether there is more to do. */
type Step = () => boolean;

export class GradualChanges {
  readonly #work: Pick<TurnWork, "add">;
  readonly #whenApplied: (onDone: () => void) => void;
  readonly #changes: Step[] = [];
  #isScheduled = false;
  #unappliedSteps = 0;

  /** `work` is shared with other streams. `whenApplied` is that of the stream's committer. */
  constructor(work: Pick<TurnWork, "add">, whenApplied: (onDone: () => void) => void) {
    this.#work = work;
    this.#whenApplied = whenApplied;
  }

  /** `step` is called in the next turn at the earliest, and again until it returns false. */
  add(step: Step): void {
    this.#changes.push(step);
    this.#schedule();
  }

  /** Calls back when the changes added so far have ended and their entries are applied or abandoned. */
  whenDone(onDone: () => void): void {
    if (this.#changes.length === 0) {
      this.#whenApplied(onDone);
      return;
    }
    this.add(() => {
      this.#whenApplied(onDone);
      return false;
    });
  }

  /** Calls each step one last time. The caller has made sure that they all give up. */
  cancel(): void {
    for (const step of this.#changes.splice(0)) {
      step();
    }
  }

  #schedule(): void {
    if (!this.#isScheduled && this.#changes.length > 0) {
      this.#isScheduled = true;
      this.#work.add(() => this.#step());
    }
  }

  #step(): boolean {
    if (this.#changes[0]?.() !== true) {
      this.#changes.shift();
    }
    if (this.#changes.length === 0) {
      this.#isScheduled = false;
      return false;
    }
    if (++this.#unappliedSteps < maxUnappliedSteps) {
      return true;
    }
    this.#unappliedSteps = 0;
    this.#whenApplied(() => {
      this.#isScheduled = false;
      this.#schedule();
    });
    return false;
  }
}
