// Validates the consumers of a work-queue stream against each other, so that each message has only one consumer. It uses only
// their configurations.

import { PatternTrie } from "../../../subjects/pattern-trie.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { ConsumerConfig } from "./consumer-config.ts";
import { filtersOf } from "./consumer-config-check.ts";

export interface NamedConfig {
  readonly name: string;
  readonly config: ConsumerConfig;
}

/** Validates a new consumer against the existing `others`. */
export function checkNewOnWorkQueue(
  config: ConsumerConfig,
  others: Iterable<NamedConfig>,
): ApiError | null {
  if (!countsOnWorkQueue(config)) {
    return null;
  }
  if (config.ackPolicy !== "explicit" && config.ackPolicy !== "flow_control") {
    return apiErrors.consumerWqRequiresExplicitAck;
  }
  if (config.deliverPolicy !== "all") {
    return apiErrors.consumerWqConsumerNotDeliverAll;
  }
  const rivals = [...others].filter((other) => countsOnWorkQueue(other.config));
  if (rivals.length === 0) {
    return null;
  }
  if (filtersOf(config).length === 0) {
    return apiErrors.consumerWqMultipleUnfiltered;
  }
  return checkChangedOnWorkQueue("", config, rivals);
}

/** Checks that the filters of the consumer `name` do not overlap those of the others. */
export function checkChangedOnWorkQueue(
  name: string,
  config: ConsumerConfig,
  others: Iterable<NamedConfig>,
): ApiError | null {
  const filters = filtersOf(config);
  if (filters.length === 0) {
    return null;
  }
  const tree = PatternTrie.of(filters);
  for (const other of others) {
    if (other.name === name || !countsOnWorkQueue(other.config)) {
      continue;
    }
    const theirs = filtersOf(other.config);
    if (theirs.length === 0 || tree.collides(theirs)) {
      return apiErrors.consumerWqConsumerNotUnique;
    }
  }
  return null;
}

function countsOnWorkQueue(config: ConsumerConfig): boolean {
  return !config.direct && !config.sourcing;
}
