// Tests the order in which queued messages are redelivered while last attempts are isolated.

import { expect, test } from "bun:test";
import { stepPending } from "../../../../../src/jetstream/consumer/ack/pending.ts";
import { ConsumerLedger } from "../../../../../src/jetstream/consumer/state/consumer-ledger.ts";

/** Queues sequences from 1 on, which have had these deliveries. The third is the last one. */
function queuedAfter(deliveries: readonly number[]): ConsumerLedger {
  const ledger = new ConsumerLedger();
  ledger.redelivery.setWaits(100, []);
  for (const [at, count] of deliveries.entries()) {
    ledger.redelivery.enqueue(ledger.pending.add(at + 1, at + 1, 0, count));
  }
  ledger.redelivery.isolate(3);
  return ledger;
}

function redeliverAll(ledger: ConsumerLedger): readonly number[] {
  const sequences: number[] = [];
  for (let index = ledger.redelivery.peek(); index !== -1; index = ledger.redelivery.peek()) {
    sequences.push(ledger.pending.sequence(index));
    ledger.redeliver(index, 0);
  }
  return sequences;
}

test("last attempts take turns, and other redeliveries overtake them", () => {
  const ledger = queuedAfter([2, 2, 1, 2, 2, 2]);
  const { pending, redelivery } = ledger;
  pending.setNaked(pending.find(5));
  expect(redeliverAll(ledger)).toEqual([1, 3, 5]);
  ledger.acknowledge(2);
  ledger.acknowledge(3);
  expect(redelivery.lastAttempts?.takeWakeUp()).toBe(false);
  ledger.acknowledge(1);
  expect([0, 1].map(() => redelivery.lastAttempts?.takeWakeUp())).toEqual([true, false]);
  expect(redeliverAll(ledger)).toEqual([4]);
  ledger.exceed(pending.find(4));
  expect(redeliverAll(ledger)).toEqual([6]);
  expect(redelivery.queued).toBe(0);
});

test("an attempt that was chosen but not sent does not make the others wait", () => {
  const ledger = queuedAfter([2, 2]);
  ledger.redelivery.peek();
  expect(ledger.redelivery.lastAttempts?.takeWakeUp()).toBe(false);
  expect(redeliverAll(ledger)).toEqual([1]);
});

test("another number of deliveries releases the waiting attempts", () => {
  for (const lastDelivery of [0, 4]) {
    const ledger = queuedAfter([2, 2, 2]);
    expect(redeliverAll(ledger)).toEqual([1]);
    ledger.redelivery.isolate(lastDelivery);
    expect(redeliverAll(ledger)).toEqual([2, 3]);
  }
});

test("isolation begins after the last attempts that are already in flight", () => {
  const ledger = queuedAfter([2, 2]);
  ledger.redelivery.isolate(0);
  redeliverAll(ledger);
  ledger.redelivery.enqueue(ledger.pending.add(3, 5, 0, 2));
  ledger.redelivery.isolate(3);
  ledger.acknowledge(2);
  expect(redeliverAll(ledger)).toEqual([]);
  ledger.acknowledge(1);
  expect(redeliverAll(ledger)).toEqual([3]);
});

test("a long queue of last attempts is passed in steps", () => {
  const ledger = queuedAfter([...Array.from({ length: stepPending + 1 }, () => 2), 1]);
  expect(redeliverAll(ledger)).toEqual([1]);
  expect(ledger.redelivery.lastAttempts?.takeWakeUp()).toBe(true);
  expect(redeliverAll(ledger)).toEqual([stepPending + 2]);
});
