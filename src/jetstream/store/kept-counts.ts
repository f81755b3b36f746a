// Keeps the results of recent long counts exact while messages are stored and removed, so that a
// count from a nearby sequence only scans the difference. Clients that read in batches repeat a
// count for each.

import type { SubjectFilter } from "./subject-filter.ts";

/** The number of filters whose counts are kept. */
const maxKeptFilters = 1024;
/**
 * The number of counts that are kept for one filter, whose readers may be at different positions.
 */
const maxCountsPerFilter = 16;
/**
 * Following the changes slows them down, so all counts are dropped after this many changes without
 * a new one.
 */
const maxIdleChanges = 32_768;

/** `value` messages match from `from` on. */
export interface KeptCount {
  readonly from: number;
  value: number;
}

/** `delta` messages of the subject, all from `first` to `last`, were added or removed. */
export type OnChanged = (subject: string, first: number, last: number, delta: number) => void;

interface Changes {
  watch(filter: SubjectFilter, onChanged: OnChanged): Disposable;
}

interface KeptFilter {
  /** From oldest to newest. */
  readonly counts: KeptCount[];
  readonly watch: Disposable;
}

export class KeptCounts {
  readonly #changes: Changes;
  /** From oldest to newest. */
  readonly #filters: Map<string, KeptFilter> = new Map();
  #idleChanges = 0;

  constructor(changes: Changes) {
    this.#changes = changes;
  }

  nearest(filter: SubjectFilter, from: number): KeptCount | undefined {
    return this.#filters
      .get(filter.key)
      ?.counts.reduce((one, other) =>
        Math.abs(one.from - from) < Math.abs(other.from - from) ? one : other,
      );
  }

  /**
   * The count must begin at or before the store's last sequence, so that no later run of messages
   * spans its start.
   */
  keep(filter: SubjectFilter, count: KeptCount, replaced?: KeptCount): void {
    const filters = this.#filters;
    const kept = filters.get(filter.key) ?? this.#follow(filter);
    const at = replaced === undefined ? -1 : kept.counts.indexOf(replaced);
    if (kept.counts.push(count) > maxCountsPerFilter || at >= 0) {
      kept.counts.splice(Math.max(at, 0), 1);
    }
    filters.delete(filter.key);
    filters.set(filter.key, kept);
    this.#idleChanges = 0;
    this.trim(maxKeptFilters);
  }

  /** Call this for every change of the store. */
  age(): void {
    if (++this.#idleChanges === maxIdleChanges) {
      this.trim(0);
    }
  }

  /** Drops the counts of all but the newest filters. */
  trim(maxFilters: number): void {
    for (const [key, { watch }] of this.#filters) {
      if (this.#filters.size <= maxFilters) {
        return;
      }
      this.#filters.delete(key);
      watch[Symbol.dispose]();
    }
  }

  #follow(filter: SubjectFilter): KeptFilter {
    const counts: KeptCount[] = [];
    const watch = this.#changes.watch(filter, (_subject, first, _last, delta) => {
      for (const count of counts) {
        count.value += first >= count.from ? delta : 0;
      }
    });
    return { counts, watch };
  }
}
