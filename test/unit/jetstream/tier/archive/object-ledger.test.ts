// Tests when the ledger of a tiered stream allows the deletion of an object.

import { expect, test } from "bun:test";
import { SequenceSet } from "../../../../../src/base/sequence-set.ts";
import type { RemoteObject } from "../../../../../src/jetstream/store/store-tier.ts";
import { ObjectLedger } from "../../../../../src/jetstream/tier/archive/object-ledger.ts";

const delayMillis = 1000;
const object: RemoteObject = {
  name: "object",
  firstSequence: 1,
  lastSequence: 10,
  firstTimeMicros: 1,
  lastTimeMicros: 10,
  messages: 10,
  messageBytes: 1000,
  size: 1100,
  indexSize: 100,
};

/** Returns a ledger that retired the object at time 0. */
function retired(): { ledger: ObjectLedger; tier: { objects: RemoteObject[] } } {
  const tier = { objects: [object], pendingErasures: new SequenceSet(), lastErasedSequence: 0 };
  const ledger = new ObjectLedger(tier);
  tier.objects = [];
  expect(ledger.review([], 0, delayMillis)).toEqual([]);
  return { ledger, tier };
}

test("a dropped object is due after the deletion delay", () => {
  const { ledger } = retired();
  expect(ledger.review([], delayMillis - 1, delayMillis)).toEqual([]);
  expect(ledger.review([], delayMillis, delayMillis)).toEqual([object.name]);
});

test("a retired object is not due if the store uses it again", () => {
  const { ledger, tier } = retired();
  tier.objects = [object];
  expect(ledger.review([], delayMillis, delayMillis)).toEqual([]);
  expect(ledger.isKept(object.name)).toBe(true);
});

test("a retired object is not due while an archived state lists it", () => {
  const { ledger } = retired();
  // Between two reviews, the store used the object again, a state was taken, and the store dropped
  // the object again.
  expect(ledger.review([[object]], delayMillis, delayMillis)).toEqual([]);
  ledger.review([], 2 * delayMillis, delayMillis);
  expect(ledger.review([], 3 * delayMillis, delayMillis)).toEqual([object.name]);
});
