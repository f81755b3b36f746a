// What was counted by looking at many messages, kept for those who ask nearly the same: when connections come back,
// hundreds of consumers begin where each left off, with the same few filters. It looks at no message itself.

import type { SubjectFilter } from "./subject-filter.ts";

/** Filters whose last count is kept. */
const maxFilters = 64;

interface Counted {
  readonly from: number;
  readonly upTo: number;
  readonly count: number;
  /** Removals in the middle until then. */
  readonly gaps: number;
}

/** How many messages from a first to a last sequence the filter wants. */
type Look = (first: number, last: number) => number;

export interface CountQuery {
  readonly filter: SubjectFilter;
  readonly from: number;
  readonly firstSequence: number;
  readonly lastSequence: number;
  /** Messages ever removed that were not the first one. */
  readonly gaps: number;
  /** More than so many messages are not looked at to correct what is known. */
  readonly max: number;
}

export class CountCache {
  /** The longest unused first. */
  readonly #known: Map<string, Counted> = new Map();

  /** -1: nothing near it is known. */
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
