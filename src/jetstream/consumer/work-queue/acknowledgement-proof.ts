// Decides whether a consumer's state proves that it has acknowledged a job of a work queue. Without
// that proof, a recovery keeps the job (docs/internals/work-queues.md).

import type { MessageView } from "../../store/message-view.ts";
import type { ConsumerCore } from "../consumer-core.ts";
import type { FormerFilter } from "./former-filters.ts";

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
    matchedAlways(formerFilters, message)
  );
}

/** Whether the message matches each filter under which the consumer may have passed it. */
export function matchedAlways(
  formerFilters: readonly FormerFilter[],
  message: MessageView,
): boolean {
  const { sequence, bytes, subjectStart, subjectLength } = message;
  for (const { upTo, filter } of formerFilters) {
    if (sequence <= upTo && filter?.matchesAt(bytes, subjectStart, subjectLength) !== true) {
      return false;
    }
  }
  return true;
}
