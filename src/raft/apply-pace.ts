// Limits the time that a leader or a current follower spends in one turn on applying committed
// entries. A burst of publishes commits all at once, and is applied in steps until the time is up.
// Unlike in apply-slices.ts, the state is complete after each step.

import type { TimeSlice } from "../base/scheduler.ts";
import { type EntryCosts, endOfSlice } from "./apply-slices.ts";
import { entryKind } from "./entry.ts";
import type { RaftLog } from "./log.ts";

/** A step ends with the entry that reaches either limit. */
export const maxStepEntries = 64;
const maxStepBytes = 32 * 1024;
/**
 * No more than this is left for the next turn. A member that applies too slowly then also reads
 * more slowly.
 */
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
  /**
   * The end of the last step that needed loads. A step waits only once, so applying always
   * advances.
   */
  #loadedIndex = 0;
  /** The number of entries whose loads are running. */
  #loading = 0;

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
    // A step that has waited for its loads does not grow by the entries that were committed
    // meanwhile.
    const last = this.#loadedIndex > applied ? Math.min(this.#loadedIndex, end) : end;
    const index = this.#isPaused
      ? applied
      : endOfSlice(log, applied, last, maxStepEntries, maxStepBytes, this.#costs);
    if (this.#awaitsDisk(log, applied, index, end)) {
      this.postponed = end - applied;
      this.#isUnfinished = false;
      return applied;
    }
    this.postponed = end - index;
    this.#isUnfinished = index < end && !this.#isPaused;
    if (this.#isUnfinished) {
      this.#time.open();
    }
    return index;
  }

  /**
   * Must be called after the member's actions were performed. Returns whether to take them again at
   * once.
   */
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
    } else if (!this.#isPaused && this.#loading === 0) {
      this.postponed = 0;
    }
    return false;
  }

  /**
   * Begins the loads for the step up to `index`. With too large a backlog, the step proceeds with
   * blocking reads.
   */
  #awaitsDisk(log: RaftLog, applied: number, index: number, end: number): boolean {
    if (this.#loading === 0 && this.#loadedIndex <= applied) {
      for (let at = applied + 1; at <= index; at++) {
        const entry = log.at(at);
        if (entry?.kind === entryKind.data && this.#costs?.load?.(entry.bytes, this.#onLoaded)) {
          this.#loading++;
        }
      }
      this.#loadedIndex = this.#loading > 0 ? index : 0;
    }
    return (
      this.#loading > 0 &&
      endOfSlice(log, applied, end, maxPostponedEntries, maxPostponedBytes) >= end
    );
  }

  readonly #onLoaded = (): void => {
    if (--this.#loading === 0) {
      this.#pause();
    }
  };

  #pause(): void {
    this.#isPaused = true;
    this.#onPaused(() => {
      this.#isPaused = false;
    });
  }
}
