// Limits the time that a leader or a current follower spends in one turn on applying committed entries. A burst of publishes commits
// all at once, and is applied in steps until the time is up. Unlike in apply-slices.ts, the state is complete after each step.

import type { TimeSlice } from "../base/scheduler.ts";
import { type EntryCosts, endOfSlice } from "./apply-slices.ts";
import type { RaftLog } from "./log.ts";

/** A step ends with the entry that reaches either limit. */
export const maxStepEntries = 64;
const maxStepBytes = 32 * 1024;
/** No more than this is left for the next turn. A member that applies too slowly then also reads more slowly. */
export const maxPostponedEntries = 8192;
const maxPostponedBytes = 4 * 1024 * 1024;

export class ApplyPace {
  /** The number of entries that the last step has left. */
  postponed = 0;
  readonly #time: Pick<TimeSlice, "open" | "isSpent">;
  readonly #onPaused: (resume: () => void) => void;
  readonly #costs: EntryCosts | undefined;
  #isPaused = false;
  /** Set by a step that has left entries, until `continues` is called. */
  #isUnfinished = false;

  /** `onPaused` must call `resume` in a later turn, and then take the member's actions. */
  constructor(
    time: Pick<TimeSlice, "open" | "isSpent">,
    onPaused: (resume: () => void) => void,
    costs?: EntryCosts,
  ) {
    this.#costs = costs;
    this.#time = time;
    this.#onPaused = onPaused;
  }

  /** Returns the index up to which to apply now, between `applied` and `end`. */
  take(log: RaftLog, applied: number, end: number): number {
    const index = this.#isPaused
      ? applied
      : endOfSlice(log, applied, end, maxStepEntries, maxStepBytes, this.#costs);
    this.postponed = end - index;
    this.#isUnfinished = index < end && !this.#isPaused;
    if (this.#isUnfinished) {
      this.#time.open();
    }
    return index;
  }

  /** Must be called after the member's actions were performed. Returns whether to take them again at once. */
  continues(log: RaftLog, applied: number): boolean {
    if (this.#isUnfinished) {
      this.#isUnfinished = false;
      const end = applied + this.postponed;
      if (
        !this.#time.isSpent ||
        endOfSlice(log, applied, end, maxPostponedEntries, maxPostponedBytes) < end
      ) {
        return true;
      }
      this.#pause();
    } else if (!this.#isPaused) {
      this.postponed = 0;
    }
    return false;
  }

  #pause(): void {
    this.#isPaused = true;
    this.#onPaused(() => {
      this.#isPaused = false;
    });
  }
}
