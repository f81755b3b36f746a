// Caches filtered message counts that required a scan, so that similar queries only scan the difference. After a mass reconnect,
// hundreds of consumers resume at nearby sequences with the same few filters. The caller does the scanning.

import type { SubjectFilter } from "./subject-filter.ts";

/** The number of filters whose last count is cached. */
const maxFilters = 64;

interface Counted {
  readonly from: number;
  readonly upTo: number;
  readonly count: number;
  /** The value of `CountQuery.gaps` when the count was made. */
  readonly gaps: number;
}

/** Counts the messages from `first` to `last` that match the filter. */
type Look = (first: number, last: number) => number;

export interface CountQuery {
  readonly filter: SubjectFilter;
  readonly from: number;
  readonly firstSequence: number;
  readonly lastSequence: number;
  /** The number of interior deletes and restored messages so far. A change invalidates the cached counts. */
  readonly gaps: number;
  /** A cached count is used only if adjusting it scans fewer sequences than this. */
  readonly max: number;
}

export class CountCache {
  /** Ordered from least to most recently used. */
  readonly #known: Map<string, Counted> = new Map();

  /** Derives the count from a cached one. Returns -1 if no usable count is cached. */
  countBy(question: CountQuery, look: Look): number {
    const { filter, from, firstSequence, lastSequence, gaps, max } = question;
    const known = this.#known.get(filter.patterns.join(" "));
    if (known === undefined || known.gaps !== gaps || known.from < firstSequence) {
      return -1;
    }
    const distance = Math.abs(from - known.from) + lastSequence - known.upTo;
    if (distance >= max) {
      return -1;
    }
    const before = from < known.from ? look(from, known.from - 1) : -look(known.from, from - 1);
    return before + known.count + look(known.upTo + 1, lastSequence);
  }

  learn({ filter, from, lastSequence, gaps }: CountQuery, count: number): void {
    const key = filter.patterns.join(" ");
    this.#known.delete(key);
    if (this.#known.size >= maxFilters) {
      for (const longestUnused of this.#known.keys()) {
        this.#known.delete(longestUnused);
        break;
      }
    }
    this.#known.set(key, { from, upTo: lastSequence, count, gaps });
  }
}
