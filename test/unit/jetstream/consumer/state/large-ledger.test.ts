// Tests the work on a ledger with many pending messages, which takes several steps.

import { expect, test } from "bun:test";
import { stepPending } from "../../../../../src/jetstream/consumer/ack/pending.ts";
import { ConsumerLedger } from "../../../../../src/jetstream/consumer/state/consumer-ledger.ts";
import {
  SnapshotEncoder,
  snapshotOf,
} from "../../../../../src/jetstream/consumer/state/consumer-state.ts";

const size = 3 * stepPending;
const clock = { now: 1000, wallMillis: 5000 };

/** The even sequences are pending. */
function largeLedger(): ConsumerLedger {
  const ledger = new ConsumerLedger();
  for (let at = 1; at <= size; at++) {
    ledger.deliver(2 * at, 10);
  }
  return ledger;
}

const changes: Record<string, (ledger: ConsumerLedger) => unknown> = {
  "an acknowledgement": (ledger) => ledger.acknowledge(2 * size),
  "a redelivery": (ledger) => ledger.redeliver(size - 1, 500),
  "giving up": (ledger) => ledger.exceed(size - 1),
  "a delivery out of order": (ledger) => ledger.deliver(2 * size - 9, 500),
  "a compaction": (ledger) => ledger.acknowledge(4) && ledger.deliverRange(3 * size, size, 500),
  "a reset": (ledger) => {
    ledger.startAt(1);
    ledger.deliverRange(1, size, 500);
  },
  "the reuse of its arrays": (ledger) => {
    const next = new ConsumerLedger();
    next.pending.reuse(ledger.pending);
    next.deliverRange(1, size, 500);
  },
};

test.each(Object.entries(changes))("a snapshot in steps is not affected by %s", (_name, change) => {
  const ledger = largeLedger();
  const expected = snapshotOf(ledger, clock, 0);
  const encoder = new SnapshotEncoder(ledger, clock, 0);
  expect(encoder.step()).toBeNull();
  change(ledger);
  expect([encoder.step(), encoder.step()]).toEqual([null, expected]);
});

test.each([0, stepPending + 5, size])(
  "with %d postponed messages, a new ack wait applies in steps and to every message",
  (postponed) => {
    const ledger = largeLedger();
    const { redelivery } = ledger;
    for (let index = 0; index < postponed; index++) {
      ledger.waitFrom(index, 20);
    }
    redelivery.setWaits(100, []);
    expect([redelivery.nextDue, redelivery.takeDue(1000, size).length]).toEqual([0, 0]);
    expect(new Set(redelivery.takeDue(1000, size)).size).toBe(size);
    expect(redelivery.nextDue).toBe(Number.POSITIVE_INFINITY);
  },
);

test("a message that is queued during an update is timed again after its redelivery", () => {
  const ledger = new ConsumerLedger();
  ledger.deliver(1, 0);
  ledger.redeliver(0, 10);
  ledger.redelivery.enqueue(0);
  ledger.redelivery.setWaits(100, []);
  ledger.redeliver(0, 20);
  expect([...ledger.redelivery.takeDue(1000, 10)]).toEqual([1]);
});

test.each([1, 2, 9, size, 2 * size, 2 * size + 1])(
  "dropping the messages below %d equals dropping each",
  (first) => {
    const [bulk, single] = [largeLedger(), largeLedger()];
    for (const ledger of [bulk, single]) {
      ledger.redeliver(1, 500);
      ledger.redelivery.enqueue(2);
      ledger.acknowledge(10);
    }
    bulk.dropBelow(first);
    for (let sequence = 2; sequence < first; sequence += 2) {
      single.acknowledge(sequence);
    }
    expect(snapshotOf(bulk, clock, 0)).toEqual(snapshotOf(single, clock, 0));
    expect([bulk.redelivery.queued, bulk.pending.redelivered]).toEqual([
      single.redelivery.queued,
      single.pending.redelivered,
    ]);
  },
);

test("a range of acknowledgements with a sequence that is not pending is not taken in bulk", () => {
  const ledger = largeLedger();
  expect(ledger.acknowledgeAtFloor(2, 3)).toBe(false);
  expect([ledger.floorStream, ledger.pending.size]).toEqual([0, size]);
});
