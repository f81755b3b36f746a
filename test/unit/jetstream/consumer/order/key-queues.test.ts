// Compares the key queues with plain lists, for backlogs that need refill passes and lose messages
// in between.

import { expect, test } from "bun:test";
import { SequenceSet } from "../../../../../src/base/sequence-set.ts";
import { type Key, KeyQueues } from "../../../../../src/jetstream/consumer/order/key-queues.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";

const messages = 20_000;

class Run {
  readonly #random: SimulatedRandom;
  readonly #backlogged: SequenceSet = new SequenceSet();
  readonly #queues: KeyQueues;
  readonly #capacity: number;
  readonly #isFair: boolean;
  readonly #keyOf: number[] = [-1];
  readonly #model: number[][];
  readonly #busy: Key[] = [];

  /** With `maxListBytes`, the keys take turns. */
  constructor(seed: number, capacity = 1, maxListBytes?: number) {
    this.#capacity = capacity;
    this.#isFair = maxListBytes !== undefined;
    this.#queues = new KeyQueues(this.#backlogged, capacity, this.#isFair, maxListBytes);
    this.#random = new SimulatedRandom(seed);
    this.#model = Array.from({ length: 2 + this.#random.below(5) }, () => []);
  }

  play(): void {
    const random = this.#random;
    for (let step = 0; this.#keyOf.length < messages || this.#backlogged.size > 0; step++) {
      if (step > 100 * messages) {
        throw new Error("backlogged messages are never delivered");
      }
      if (this.#keyOf.length < messages && random.isOne(2000)) {
        this.#publish(random.below(6000));
      }
      if (random.isOne(50)) {
        this.#backlogged.remove(random.below(this.#keyOf.length));
      }
      if (this.#isFair && random.isOne(3000)) {
        const first = random.below(this.#keyOf.length);
        this.#backlogged.removeRange(first, first + random.below(3000));
      }
      if (this.#isFair && random.isOne(5)) {
        this.#queues.sweep();
      }
      for (const key of this.#busy.splice(random.below(3), 1)) {
        this.#queues.release(key);
      }
      this.#refill(random.below(8));
      this.#deliver();
    }
  }

  #publish(count: number): void {
    for (let left = count; left > 0; left--) {
      const hash = this.#random.below(1 + this.#random.below(this.#model.length));
      const sequence = this.#keyOf.push(hash) - 1;
      this.#backlogged.add(sequence);
      this.#model[hash]?.push(sequence);
      this.#queues.append(this.#queues.find(hash) ?? this.#queues.add(hash), sequence);
    }
  }

  #refill(reads: number): void {
    for (let left = reads; left > 0; left--) {
      const sequence = this.#queues.nextToRefill();
      if (sequence > 0) {
        this.#queues.refill(this.#keyOf[sequence] ?? -1, sequence);
      }
    }
  }

  #deliver(): void {
    const key = this.#queues.nextReady();
    if (key === null) {
      return;
    }
    const waiting = this.#model[key.hash] ?? [];
    let expected = waiting.shift();
    while (expected !== undefined && !this.#backlogged.remove(expected)) {
      expected = waiting.shift();
    }
    if (this.#queues.firstOf(key) !== expected || !this.#isLeastBusy(key)) {
      throw new Error(`key ${key.hash} offers ${this.#queues.firstOf(key)}, not ${expected}`);
    }
    this.#queues.take(key);
    this.#queues.occupy(key);
    this.#busy.push(key);
  }

  #isLeastBusy(key: Key): boolean {
    const inFlight = this.#busy.filter((one) => one === key).length;
    const others = [...this.#queues.keys].filter(({ state }) => state === "ready");
    return inFlight < this.#capacity && others.every(({ occupants }) => occupants >= inFlight);
  }
}

test.each([1, 2, 3, 4, 5, 6])("every key offers its messages in order (seed %d)", (seed) => {
  expect(() => new Run(seed).play()).not.toThrow();
});

test("a key with a million backlogged messages lists only the first 1,024", () => {
  const backlogged = new SequenceSet();
  const queues = new KeyQueues(backlogged);
  const key = queues.add(1);
  queues.occupy(key);
  for (let sequence = 1; sequence <= 1_000_000; sequence++) {
    backlogged.add(sequence);
    queues.append(key, sequence);
  }
  expect([key.listed, queues.backlogOf(key)]).toEqual([1024, 1_000_000]);
  expect(backlogged.memoryBytes).toBeLessThan(1024);
});

test.each([
  [1, 3, 0],
  [2, 3, 4096],
  [3, 1, 2 ** 25],
  [4, 1000, 2 ** 25],
])(
  "fair keys offer their messages in order (seed %d, %d in flight, %d bytes)",
  (seed, capacity, bytes) => {
    expect(() => new Run(seed, capacity, bytes).play()).not.toThrow();
  },
);

function fairFlood(count: number): { backlogged: SequenceSet; queues: KeyQueues; key: Key } {
  const backlogged = new SequenceSet();
  const queues = new KeyQueues(backlogged, Number.POSITIVE_INFINITY, true);
  const key = queues.add(1);
  backlogged.addRange(1, count);
  queues.appendRange(key, 1, count);
  return { backlogged, queues, key };
}

test("a fair key skips a long run of removed messages in steps", () => {
  const { backlogged, queues, key } = fairFlood(200_000);
  backlogged.removeBelow(200_000);
  let steps = 1;
  for (; queues.nextReady() === null && queues.isDroppingRemoved; steps++) {
    expect(key.listed).toBeGreaterThan(1);
  }
  expect([steps, queues.firstOf(key)]).toEqual([7, 200_000]);
});

test("a sweep keeps the order of the messages that are added at either end meanwhile", () => {
  const { backlogged, queues, key } = fairFlood(100_000);
  backlogged.removeRange(1, 9);
  backlogged.removeRange(12, 99_999);
  expect([queues.sweep(), queues.nextReady(), queues.isDroppingRemoved]).toEqual([
    true,
    null,
    true,
  ]);
  for (const sequence of [5, 2 ** 40]) {
    backlogged.add(sequence);
  }
  queues.prepend(key, 5);
  queues.append(key, 2 ** 40);
  while (queues.sweep()) {
    expect(queues.queuedOf(key)).toBeGreaterThanOrEqual(5);
  }
  const offered = Array.from({ length: queues.queuedOf(key) }, () => {
    const sequence = queues.nextReady() && queues.firstOf(key);
    queues.take(key);
    queues.occupy(key);
    return sequence;
  });
  expect(offered).toEqual([5, 10, 11, 100_000, 2 ** 40]);
});
