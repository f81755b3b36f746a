// Indexes the filters of a work queue's consumers, and rejects a consumer that would share a
// message with another one.

import { OverlapBudget, overlapLimitText } from "../../../subjects/overlap-budget.ts";
import { PatternTrie } from "../../../subjects/pattern-trie.ts";
import { anyTail } from "../../../subjects/tokens.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import { type ConsumerConfig, feedsCopy, filtersOf } from "../config/consumer-config.ts";

interface NamedConfig {
  readonly name: string;
  readonly config: ConsumerConfig;
}

export class WorkQueueFilters {
  readonly #byName: Map<string, readonly string[]> = new Map();
  readonly #names: PatternTrie<string> = new PatternTrie();

  constructor(consumers: Iterable<NamedConfig>) {
    for (const consumer of consumers) {
      this.set(consumer);
    }
  }

  /**
   * Adds a consumer, or replaces its filters. The filters of `next`, an update that may still fail,
   * are taken too.
   */
  set({ name, config }: NamedConfig, next?: ConsumerConfig): void {
    this.delete(name);
    if (!feedsCopy(config)) {
      const patterns = patternsOf(config);
      this.#add(name, next === undefined ? patterns : [...patterns, ...patternsOf(next)]);
    }
  }

  delete(name: string): void {
    for (const filter of this.#byName.get(name) ?? []) {
      this.#names.remove(filter, name);
    }
    this.#byName.delete(name);
  }

  checkNew(config: ConsumerConfig, mayOverlap = false): ApiError | null {
    if (feedsCopy(config)) {
      return null;
    }
    if (config.ackPolicy !== "explicit" && config.ackPolicy !== "flow_control") {
      return apiErrors.consumerWqRequiresExplicitAck;
    }
    if (config.deliverPolicy !== "all") {
      return apiErrors.consumerWqConsumerNotDeliverAll;
    }
    return mayOverlap ? null : this.#checkOverlap(config);
  }

  /** Checks the new filters of the consumer `name` against those of the other consumers. */
  checkChanged(name: string, config: ConsumerConfig): ApiError | null {
    if (feedsCopy(config)) {
      return null;
    }
    const own = this.#byName.get(name);
    this.delete(name);
    const refusal = this.#checkOverlap(config, own);
    if (own !== undefined) {
      this.#add(name, own);
    }
    return refusal;
  }

  /** `own` are the filters that the consumer already has, which were checked when it got them. */
  #checkOverlap(config: ConsumerConfig, own: readonly string[] = []): ApiError | null {
    const filters = filtersOf(config);
    if (this.#byName.size > 0 && filters.length === 0) {
      return apiErrors.consumerWqMultipleUnfiltered;
    }
    const budget = new OverlapBudget();
    const collides = this.#names.collides(filters, budget);
    if (!budget.isExhausted) {
      return collides ? apiErrors.consumerWqConsumerNotUnique : null;
    }
    return new Set(filters).isSubsetOf(new Set(own))
      ? null
      : apiErrors.consumerCreate(`filters and those of other consumers have ${overlapLimitText}`);
  }

  #add(name: string, filters: readonly string[]): void {
    this.#byName.set(name, filters);
    for (const filter of filters) {
      this.#names.add(filter, name);
    }
  }
}

function patternsOf(config: ConsumerConfig): readonly string[] {
  const filters = filtersOf(config);
  return filters.length === 0 ? [anyTail] : filters;
}
