// Derives the lines of a graph from a history, by the name of a measure: as sampled, as an average,
// or as a rate per second.

import type { History } from "../api/responses.ts";

export class Series {
  readonly times: readonly number[];
  readonly #history: History;

  constructor(history: History) {
    this.#history = history;
    this.times = history.samples.map(([at = 0]) => at / 1000);
  }

  /** A value that a sample lacks is null. */
  level(measure: string): readonly (number | null)[] {
    const at = this.#history.measures.indexOf(measure) + 1;
    return this.#history.samples.map((sample) => sample[at] ?? null);
  }

  /**
   * Returns the average milliseconds per operation in each interval, from a cumulative time and a
   * cumulative count.
   */
  average(times: string, counts: string): readonly (number | null)[] {
    const totals = this.level(times);
    const numbers = this.level(counts);
    return totals.map((total, index) => {
      const number = (numbers[index] ?? 0) - (numbers[index - 1] ?? 0);
      return index === 0 || number <= 0 ? null : ((total ?? 0) - (totals[index - 1] ?? 0)) / number;
    });
  }

  perSecond(measure: string): readonly (number | null)[] {
    const totals = this.level(measure);
    return totals.map((total, index) => {
      const before = totals[index - 1] ?? null;
      const seconds = (this.times[index] ?? 0) - (this.times[index - 1] ?? 0);
      // A counter that decreased means that the server restarted.
      return before === null || total === null || seconds <= 0 || total < before
        ? null
        : (total - before) / seconds;
    });
  }
}
