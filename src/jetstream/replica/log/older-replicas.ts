// Encodes for groups with a member whose release cannot read `changes` entries. Such a group gets
// one log entry per change. A stream's changes need no code here: counters, schedules and rare
// changes have their own entries in every group.

import { VarintWriter } from "../../../formats/varint-writer.ts";
import { consumerEntry } from "./consumer-recorder.ts";
import { consumerChange } from "./entry-layout.ts";

/** Returns a log entry that contains only this consumer's ledger changes. */
export function olderLedgerEntry(consumer: string, ledger: Uint8Array): Uint8Array {
  return consumerEntry(new VarintWriter(), consumer, consumerChange.ledger, ledger);
}
