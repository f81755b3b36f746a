// Decides what a change of filter means for the messages that a consumer has already passed.

import { firstExisting } from "../store/message-reads.ts";
import type { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import { type ConsumerConfig, filtersOf } from "./config/consumer-config.ts";
import { type FormerFilter, withReplacedFilter } from "./config/former-filters.ts";
import type { ConsumerCore } from "./consumer-core.ts";

export function hasFilter(config: ConsumerConfig, filter: SubjectFilter): boolean {
  return sortedPatterns(new SubjectFilter(filtersOf(config))) === sortedPatterns(filter);
}

function sortedPatterns(filter: SubjectFilter): string {
  return filter.isAll ? ">" : [...filter.patterns].sort().join(" ");
}

/**
 * Adds the current filter and position of a work queue's consumer to its next configuration.
 * Delivery must wait until that is stored.
 */
export function withFilterChange(core: ConsumerCore, wanted: ConsumerConfig): ConsumerConfig {
  const { config, cursor, ledger, deps } = core;
  // A search in the background would move the cursor.
  cursor.recount();
  const passed = Math.max(cursor.next, ledger.nextInStream) - 1;
  return withReplacedFilter(wanted, config, passed, firstExisting(deps.stream.store));
}

/** See `StreamListener.provesAcknowledged`. */
export function provesAcknowledged(
  { ledger, config, awaitsAcks }: ConsumerCore,
  formerFilters: readonly FormerFilter[],
  message: MessageView,
): boolean {
  const { sequence } = message;
  return (
    ledger.provesAcknowledged(sequence, awaitsAcks) &&
    // This policy passes matching messages without delivering them.
    config.deliverPolicy !== "last_per_subject" &&
    formerFilters.every(
      ({ upTo, filter }) => sequence > upTo || filter?.matches(message.subject) === true,
    )
  );
}
