// Limits the time that one kind of work may use in a single turn of the event loop. The owner calls `renew` for each new turn.

/** Work beyond this budget is deferred to the next turn, so that other work can run in between. */
export const turnBudgetMillis = 2;

/** The subset of the `Clock` port that a budget needs. */
export interface TurnClock {
  monotonicMillis(): number;
}

export class TurnBudget {
  readonly #clock: TurnClock;
  readonly #millis: number;
  /** When this turn's budget expires; null until `isSpent` is first read in the turn. */
  #end: number | null = null;

  constructor(clock: TurnClock, millis: number = turnBudgetMillis) {
    this.#clock = clock;
    this.#millis = millis;
  }

  /** The budget starts at the first read of this property in each turn. */
  get isSpent(): boolean {
    const now = this.#clock.monotonicMillis();
    this.#end ??= now + this.#millis;
    return now >= this.#end;
  }

  /** Resets the budget for a new turn. */
  renew(): void {
    this.#end = null;
  }
}
