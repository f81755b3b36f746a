// Remembers the result of the last long search for recent filters, so that a similar one only
// examines the difference.

import type { SubjectFilter } from "../subject-filter.ts";

/**
 * The number of filters whose result is kept. Each message of an atomic batch may need one until
 * its commit.
 */
const maxRememberedFilters = 1024;

export class RecentResults<Result> {
  /** Ordered from oldest to newest. Null until first used, because most streams never need it. */
  #results: Map<string, Result> | null = null;

  get(filter: SubjectFilter): Result | undefined {
    return this.#results?.get(filter.key);
  }

  set(filter: SubjectFilter, result: Result): void {
    this.#results ??= new Map();
    this.#results.delete(filter.key);
    const [oldest] = this.#results.keys();
    if (oldest !== undefined && this.#results.size >= maxRememberedFilters) {
      this.#results.delete(oldest);
    }
    this.#results.set(filter.key, result);
  }
}
