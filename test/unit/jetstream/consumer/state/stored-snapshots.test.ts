import { expect, test } from "bun:test";
import { ConsumerLedger } from "../../../../../src/jetstream/consumer/state/consumer-ledger.ts";
import { readSnapshot } from "../../../../../src/jetstream/consumer/state/consumer-state.ts";

test("a snapshot of 2.0.0 with a record of former workers opens", () => {
  const snapshot = Uint8Array.fromHex(
    "01e80700000700070000072331383030303030303030303030206a6f62732e6772c3b6c39f650a30206a6f62732e62",
  );
  const ledger = new ConsumerLedger();
  expect(readSnapshot(ledger, snapshot, { now: 0, wallMillis: 1000 })).toBe(0);
  expect([ledger.trackedFrom, ledger.formerWorkers]).toEqual([
    8,
    "1800000000000 jobs.größe\n0 jobs.b",
  ]);
});
