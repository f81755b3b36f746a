// Implements a histogram with fixed bucket bounds, so its size does not depend on the number of
// values.

export interface HistogramView {
  /** Inclusive upper bounds of the buckets, in ascending order. */
  readonly bounds: readonly number[];
  /**
   * The count of each bucket (not cumulative), followed by the count of values above the last
   * bound.
   */
  readonly counts: ArrayLike<number>;
  readonly sum: number;
}

export class Histogram implements HistogramView {
  readonly bounds: readonly number[];
  readonly counts: Float64Array;
  #sum = 0;

  constructor(bounds: readonly number[]) {
    this.bounds = bounds;
    this.counts = new Float64Array(bounds.length + 1);
  }

  get sum(): number {
    return this.#sum;
  }

  add(value: number): void {
    let bucket = 0;
    while (value > (this.bounds[bucket] ?? Number.POSITIVE_INFINITY)) {
      bucket++;
    }
    this.counts[bucket] = (this.counts[bucket] ?? 0) + 1;
    this.#sum += value;
  }
}
