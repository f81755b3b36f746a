// Tests the table of unacknowledged messages: its columns, the order in which they time out, and
// its memory use.

import { expect, spyOn, test } from "bun:test";
import { Pending } from "../../../../../src/jetstream/consumer/ack/pending.ts";
import { Redelivery } from "../../../../../src/jetstream/consumer/ack/redelivery.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";

const million = 1_000_000;

function sequencesOf(pending: Pending): readonly number[] {
  const found: number[] = [];
  for (let index = pending.first(); index !== -1; index = pending.after(index)) {
    found.push(pending.sequence(index));
  }
  return found;
}

test("entries are found by sequence and stay ordered when others are removed", () => {
  const pending = new Pending();
  const model: Map<number, number> = new Map();
  let sequence = 0;
  let state = 7;
  const below = (bound: number): number => {
    state = (Math.imul(state, 1_103_515_245) + 12_345) >>> 1;
    return (state >>> 8) % bound;
  };
  for (let step = 0; step < 20_000; step++) {
    if (below(2) === 0 || model.size === 0) {
      sequence += 1 + below(3);
      pending.add(sequence, step, step);
      model.set(sequence, step);
    } else {
      const wanted = 1 + below(sequence);
      const index = pending.find(wanted);
      expect(index !== -1 ? pending.consumerSequence(index) : undefined).toBe(model.get(wanted));
      if (index !== -1) {
        pending.remove(index);
        model.delete(wanted);
      }
    }
    expect(pending.size).toBe(model.size);
  }
  expect(sequencesOf(pending)).toEqual([...model.keys()]);
});

test("a sequence that is added late is inserted in order", () => {
  const pending = new Pending();
  for (const sequence of [5, 9, 7, 1]) {
    pending.add(sequence, sequence, 0);
  }
  expect(sequencesOf(pending)).toEqual([1, 5, 7, 9]);
  expect(pending.firstFrom(6)).toBe(pending.find(7));
  expect(pending.firstFrom(10)).toBe(-1);
});

/**
 * The sequences of a fair consumer's deliveries, if `keys` floods were stored one after another.
 */
function inRotation(at: number, keys: number, firstSequence = 1): number {
  return firstSequence + (at % keys) * million + Math.floor(at / keys);
}

test.each([2, 7, 300])("entries of %d floods are added in turns, and removed", (keys) => {
  const random = new SimulatedRandom(keys);
  const pending = new Pending();
  const model: Map<number, number> = new Map();
  const wrong: number[] = [];
  const sequenceAt = (at: number): number => inRotation(at, keys, 2 ** 53 - 400 * million);
  for (let at = 0; at < 30_000; at++) {
    pending.add(sequenceAt(at), at, at, 1 + (at % 2));
    model.set(sequenceAt(at), at);
    // Some of these are not added yet, and some are added again.
    const other = sequenceAt(random.below(at + 1000));
    const index = pending.find(other);
    if ((index === -1 ? undefined : pending.time(index)) !== model.get(other)) {
      wrong.push(other);
    }
    if (index !== -1 && at % 10_000 > 6000) {
      pending.remove(index);
      model.delete(other);
      if (random.isOne(3)) {
        pending.add(other, at, at);
        model.set(other, at);
      }
    }
  }
  expect(wrong).toEqual([]);
  expect(sequencesOf(pending)).toEqual([...model.keys()].sort((one, other) => one - other));
  expect(pending.memoryBytes).toBeLessThan(200 * pending.size);
});

test.each([2, 1000])("adding %d floods in turns shifts few entries", (keys) => {
  const pending = new Pending();
  let shifted = 0;
  const { copyWithin } = Float64Array.prototype;
  using spy = spyOn(Float64Array.prototype, "copyWithin");
  spy.mockImplementation(function (this: Float64Array<ArrayBuffer>, to, start, end = 0) {
    shifted += end - start;
    spy.mockClear();
    return copyWithin.call(this, to, start, end) as Float64Array<ArrayBuffer>;
  });
  for (let at = 0; at < 50_000; at++) {
    pending.add(inRotation(at, keys), at, at);
  }
  expect(shifted / pending.size).toBeLessThan(200);
});

test("one old entry does not retain memory for all later entries", () => {
  const pending = new Pending();
  pending.add(1, 1, 0);
  for (let sequence = 2; sequence < 200_000; sequence++) {
    pending.add(sequence, sequence, 0);
    pending.remove(pending.find(sequence));
  }
  expect(pending.memoryBytes).toBeLessThan(10_000);
});

test("a million entries use only the memory of their columns, and release it", () => {
  const pending = new Pending();
  const redelivery = new Redelivery(pending);
  redelivery.setWaits(1000, []);
  for (let sequence = 1; sequence <= million; sequence++) {
    pending.add(sequence, sequence, sequence / 1000);
  }
  expect(pending.memoryBytes).toBeLessThan(40 * million);
  const due = redelivery.takeDue(3000, 10 * million);
  expect(due).toHaveLength(million);
  for (const sequence of due) {
    redelivery.enqueue(pending.find(sequence));
  }
  expect(redelivery.queued).toBe(million);
  expect(redelivery.memoryBytes).toBeLessThan(16 * million);
  for (let sequence = 1; sequence <= million; sequence++) {
    const index = pending.find(sequence);
    redelivery.forget(index);
    pending.remove(index);
  }
  redelivery.clear();
  expect(pending.memoryBytes + redelivery.memoryBytes).toBe(0);
});

test("ack waits expire in deadline order", () => {
  const pending = new Pending();
  const redelivery = new Redelivery(pending);
  redelivery.setWaits(100, []);
  for (let sequence = 1; sequence <= 4; sequence++) {
    pending.add(sequence, sequence, sequence * 10);
  }
  redelivery.waitFrom(pending.find(1), 50, 1);
  expect(redelivery.nextDue).toBe(121);
  expect([...redelivery.takeDue(141, 10)]).toEqual([2, 3, 4]);
  expect(redelivery.nextDue).toBe(151);
  expect([...redelivery.takeDue(151, 10)]).toEqual([1]);
  expect(redelivery.nextDue).toBe(Number.POSITIVE_INFINITY);
});

test("changed ack wait and backoff values apply to messages already delivered", () => {
  const pending = new Pending();
  const redelivery = new Redelivery(pending);
  redelivery.setWaits(100, []);
  pending.add(1, 1, 0);
  pending.add(2, 2, 0, 2);
  pending.setOwnDue(pending.find(2), true);
  redelivery.setWaits(10, [10, 500]);
  expect(redelivery.nextDue).toBe(11);
  expect([...redelivery.takeDue(11, 10)]).toEqual([1]);
  expect(redelivery.nextDue).toBe(501);
});

test("a message that is postponed while queued for redelivery moves to its new position", () => {
  const pending = new Pending();
  const redelivery = new Redelivery(pending);
  redelivery.setWaits(100, []);
  for (let sequence = 1; sequence <= 3; sequence++) {
    redelivery.enqueue(pending.add(sequence, sequence, 0));
  }
  redelivery.waitFrom(pending.find(1), 0, 1);
  for (const sequence of redelivery.takeDue(200, 10)) {
    redelivery.enqueue(pending.find(sequence));
  }
  const order: number[] = [];
  for (let index = redelivery.peek(); index !== -1; index = redelivery.peek()) {
    order.push(pending.sequence(index));
    redelivery.forget(index);
  }
  expect(order).toEqual([2, 3, 1]);
});

test("the heap and queue do not grow when clients repeatedly postpone a message", () => {
  const pending = new Pending();
  const redelivery = new Redelivery(pending);
  redelivery.setWaits(1_000_000, []);
  pending.add(1, 1, 0);
  for (let round = 0; round < 100_000; round++) {
    const index = pending.find(1);
    redelivery.enqueue(index);
    redelivery.waitFrom(index, 100_000 - round, 1);
  }
  expect(redelivery.memoryBytes).toBeLessThan(200_000);
});

test.each(["nothing", "a hole", "a redelivery", "a queued entry"])(
  "removing up to any sequence keeps the counts exact, with %s at sequence 3",
  (kind) => {
    for (let upTo = 0; upTo <= 6; upTo++) {
      const pending = new Pending();
      const queued = Number(kind === "a queued entry");
      pending.addRange(1, 1, 5, 0);
      pending.setTurn(2, queued);
      if (kind === "a hole") {
        pending.remove(2);
      } else if (kind === "a redelivery") {
        pending.addDelivery(2);
      }
      const left = sequencesOf(pending).filter((sequence) => sequence > upTo);
      expect(pending.removeUpTo(upTo, queued)).toBe(upTo >= 3 ? queued : 0);
      expect([sequencesOf(pending), pending.size]).toEqual([left, left.length]);
      expect(pending.redelivered).toBe(Number(kind === "a redelivery" && upTo < 3));
    }
  },
);
