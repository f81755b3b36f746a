// Encodes a consumer's ledger changes as a log entry of their own. Servers log them in `changes`
// entries, but still replay these from the stored logs of earlier releases.

import { VarintWriter } from "../../../src/formats/varint-writer.ts";
import { consumerEntry } from "../../../src/jetstream/replica/log/consumer-recorder.ts";
import { consumerChange } from "../../../src/jetstream/replica/log/entry-layout.ts";

export function ledgerEntry(consumer: string, ledger: Uint8Array): Uint8Array {
  return consumerEntry(new VarintWriter(), consumer, consumerChange.ledger, ledger);
}
