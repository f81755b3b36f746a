// A snapshot copies the equal entries of a batch of deliveries instead of encoding each.

import { expect, test } from "bun:test";
import { ConsumerLedger } from "../../../../../src/jetstream/consumer/state/consumer-ledger.ts";
import {
  readSnapshot,
  snapshotOf,
} from "../../../../../src/jetstream/consumer/state/consumer-state.ts";

function entriesOf({ pending }: ConsumerLedger): number[][] {
  const entries: number[][] = [];
  for (let at = pending.first(); at !== -1; at = pending.after(at)) {
    entries.push([
      pending.sequence(at),
      pending.consumerSequence(at),
      pending.time(at),
      pending.deliveries(at),
    ]);
  }
  return entries;
}

test("a snapshot keeps batches with an acknowledgement or a redelivery at any position", () => {
  const clock = { now: 9000, wallMillis: 1e12 };
  for (let acknowledged = 1; acknowledged <= 30; acknowledged++) {
    for (let redelivered = 0; redelivered < 20; redelivered++) {
      const ledger = new ConsumerLedger();
      ledger.deliverRange(1, 10, 100);
      ledger.deliverRange(11, 10, 200);
      ledger.redeliver(redelivered, 200);
      ledger.deliverRange(21, 4, 200);
      ledger.deliverRange(27, 4, 200);
      ledger.acknowledge(acknowledged);
      const loaded = new ConsumerLedger();
      expect(readSnapshot(loaded, snapshotOf(ledger, clock, 0), clock)).toBe(0);
      expect(entriesOf(loaded)).toEqual(entriesOf(ledger));
    }
  }
});
