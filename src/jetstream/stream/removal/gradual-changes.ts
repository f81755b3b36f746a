// Runs changes that touch too many messages for one turn: at most one step per turn, and one change
// after the other.

import type { JobQueue } from "../../../base/scheduler.ts";
import { maxBatchMessages } from "../../store/index/removal-batch.ts";
import { averageRecordCost, maxStepCost } from "../../store/index/search-costs.ts";
import type { StoreSearch, StoreState } from "../../store/message-store.ts";
import type { Committer } from "../committer.ts";

/** The most messages that one step removes one by one. That takes a few milliseconds at most. */
export const maxRemovalsPerStep = 250;
/**
 * After this many steps, or one step's worth of searching, the next one waits until their entries
 * are applied. This bounds the work of one commit.
 */
const maxUnappliedSteps = 16;
const rangeMessagesPerStep = 512;
/**
 * The further cost of a message in a range: if it needs a tombstone or its own update of the
 * subject tree, and if its deadline may have to leave the queue of TTLs.
 */
const scatteredCost = 3;
const ttlCost = 28;

/**
 * The messages of a range that one step has the store remove in batches. `isPrefix` means that all
 * of the stream's oldest messages are removed, which is cheapest. `matchShare` is the share of the
 * range that is expected to be removed.
 */
export function rangeMessages(
  state: StoreState,
  { allowMessageTtl }: { readonly allowMessageTtl: boolean },
  listenerCount: number,
  isPrefix: boolean,
  matchShare = 1,
): number {
  const cost =
    averageRecordCost(state) +
    listenerCount / 4 +
    (allowMessageTtl ? ttlCost : 0) +
    (isPrefix && state.subjects <= maxStepCost ? 0 : scatteredCost * matchShare);
  return Math.max(maxRemovalsPerStep, Math.floor(maxBatchMessages / cost));
}

/**
 * Returns whether there is more to do. After "waiting", no further step is taken until it has
 * called `resume` in a later turn.
 */
type Step = (resume: () => void) => boolean | "waiting";

export class GradualChanges {
  readonly #work: Pick<JobQueue, "add">;
  readonly #committer: Pick<Committer, "whenApplied">;
  readonly #changes: Step[] = [];
  #isScheduled = false;
  #isWaiting = false;
  readonly #search: Pick<StoreSearch, "cost">;
  #unappliedSteps = 0;
  #unappliedCost = 0;

  /** `work` is shared with other streams. */
  constructor(
    work: Pick<JobQueue, "add">,
    committer: Pick<Committer, "whenApplied">,
    search: Pick<StoreSearch, "cost">,
  ) {
    this.#search = search;
    this.#work = work;
    this.#committer = committer;
  }

  /** `step` is called in the next turn at the earliest, and again until it returns false. */
  add(step: Step): void {
    this.#changes.push(step);
    this.#schedule();
  }

  /**
   * Calls back when the changes added so far have ended and their entries are applied or abandoned.
   */
  whenDone(onDone: () => void): void {
    if (this.#changes.length === 0) {
      this.#committer.whenApplied(onDone);
      return;
    }
    this.add(() => {
      this.#committer.whenApplied(onDone);
      return false;
    });
  }

  /**
   * Returns whether the running step may propose further entries, which then count as another step.
   */
  extendStep(): boolean {
    const isAllowed = this.#unappliedSteps + 1 < maxUnappliedSteps;
    if (isAllowed) {
      this.#unappliedSteps++;
    }
    return isAllowed;
  }

  /** Reports that the running step has proposed a range, which counts as several steps. */
  countRange(messages: number): void {
    this.#unappliedSteps += Math.ceil(messages / rangeMessagesPerStep) - 1;
  }

  /** Calls each step one last time. The caller has made sure that they all give up. */
  cancel(): void {
    for (const step of this.#changes.splice(0)) {
      step(this.#resume);
    }
  }

  /** Continues a change that waits for a load, whose end a closed store does not report. */
  wake(): void {
    if (this.#isWaiting) {
      this.#resume();
    }
  }

  #schedule(): void {
    if (!this.#isScheduled && this.#changes.length > 0) {
      this.#isScheduled = true;
      this.#work.add("removal", () => this.#step());
    }
  }

  readonly #resume = (): void => {
    this.#isWaiting = false;
    this.#isScheduled = false;
    this.#schedule();
  };

  #step(): boolean {
    const { cost } = this.#search;
    const result = this.#changes[0]?.(this.#resume);
    if (result === "waiting") {
      this.#isWaiting = true;
      return false;
    }
    if (result !== true) {
      this.#changes.shift();
    }
    if (this.#changes.length === 0) {
      this.#isScheduled = false;
      return false;
    }
    this.#unappliedCost += this.#search.cost - cost;
    if (++this.#unappliedSteps < maxUnappliedSteps && this.#unappliedCost < maxStepCost) {
      return true;
    }
    this.#unappliedSteps = 0;
    this.#unappliedCost = 0;
    this.#committer.whenApplied(this.#resume);
    return false;
  }
}
