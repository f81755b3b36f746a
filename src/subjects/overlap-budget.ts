// Limits the work of one overlap check. No known algorithm compares arbitrary wildcard patterns in
// linear time, so a check of a request gives up instead of stalling the server.

/** The steps that every check may take. A step visits one node of a trie. */
export const maxOverlapSteps = 1_000_000;

/** The further steps that a check may take for each node of the tries that it compares. */
export const maxOverlapStepsPerToken = 8;

export const overlapLimitText =
  "too many different combinations of wildcards to check for overlaps";

export class OverlapBudget {
  #spent = 0;
  #allowed: number;

  constructor(steps: number = maxOverlapSteps) {
    this.#allowed = steps;
  }

  get spent(): number {
    return this.#spent;
  }

  /** If this is true, the check gave up, and the overlap that it reported may not exist. */
  get isExhausted(): boolean {
    return this.#spent > this.#allowed;
  }

  /** Raises the limit for an input of this size. An exhausted budget stays exhausted. */
  allowFor(tokens: number): void {
    if (!this.isExhausted) {
      this.#allowed += tokens * maxOverlapStepsPerToken;
    }
  }

  spend(steps: number): void {
    this.#spent += steps;
  }
}
