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
  readonly #queues: KeyQueues = new KeyQueues(this.#backlogged);
  readonly #keyOf: number[] = [-1];
  readonly #model: number[][];
  readonly #busy: Key[] = [];

  constructor(seed: number) {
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
    if (this.#queues.firstOf(key) !== expected || this.#busy.includes(key)) {
      throw new Error(`key ${key.hash} offers ${this.#queues.firstOf(key)}, not ${expected}`);
    }
    this.#queues.take(key);
    this.#queues.occupy(key);
    this.#busy.push(key);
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
