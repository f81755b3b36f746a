// Compares searches by time with a plain scan, for timestamps in any order and for the index of an
// earlier release.

import { expect, test } from "bun:test";
import { MemoryStore } from "../../../../../src/jetstream/store/memory/memory-store.ts";
import { emptyMessage, runOfOne } from "../../../../../src/jetstream/store/message-store.ts";
import { maxTimeSpans, TimeSpans } from "../../../../../src/jetstream/store/time-spans.ts";

/** Mostly ascends, and steps back or far ahead after every `period` messages. */
function timesOf(count: number, period: number): number[] {
  return Array.from({ length: count }, (_, at) => {
    const step = ((Math.floor(at / period) * 7919) % 13) - 6;
    return 1_000_000 + at * 10 + step * 5000;
  });
}

function storeOf(times: readonly number[]): MemoryStore {
  const store = new MemoryStore({ firstSequence: 1, cost: "memory", onWritten: () => {} });
  for (const [at, timeMicros] of times.entries()) {
    store.append(runOfOne({ ...emptyMessage(), subject: "a", sequence: at + 1, timeMicros }));
  }
  for (let sequence = 1; sequence <= times.length; sequence += 7) {
    store.remove(sequence, false);
  }
  return store;
}

function expectExact(store: MemoryStore, times: readonly number[]): void {
  for (let at = 0; at < times.length; at += Math.ceil(times.length / 100)) {
    const [time, from] = [times[at] ?? 0, at % 3 === 0 ? at >> 1 : 0];
    const found = times.findIndex(
      (other, index) => other >= time && index + 1 >= from && store.isPresent(index + 1),
    );
    const expected = found < 0 ? times.length + 1 : found + 1;
    expect(store.sequenceAt(time, from)).toBe(expected);
    for (const limit of [from, expected - 1, expected, expected + 1]) {
      const limited = store.sequenceAt(time, from, undefined, limit);
      expect(limited).toBeOneOf(expected < limit ? [expected] : [limit, expected]);
    }
  }
}

test.each([2, 50, 5000])("the search is exact if the clock steps every %i messages", (period) => {
  const times = timesOf(3000, period);
  const store = storeOf(times);
  expectExact(store, times);
  expect(store.index.times.candidates(0, 0, 9000).length).toBeLessThanOrEqual(maxTimeSpans);
});

test("spans that release 1.11 stored before it had read all timestamps are loaded as partial", () => {
  const load = (rows: readonly number[]): readonly boolean[] => {
    const spans = new TimeSpans();
    return [spans.load(new Uint8Array(Float64Array.from(rows).buffer)), spans.isPartial];
  };
  expect(load([1, 100, 0, 50, 900, 1])).toEqual([true, false]);
  expect(load([1, 100, 0, 50, 0, 2])).toEqual([true, true]);
  expect(load([1, 100, 3])[0]).toBe(false);
});

test("a restored message is searched apart from neighbours with other timestamps", () => {
  const spans = new TimeSpans();
  spans.added(1, 100, 200);
  spans.restored(4, 900);
  spans.restored(5, 901);
  spans.restored(6, 50);
  const loaded = new TimeSpans();
  expect(loaded.load(spans.dump())).toBe(true);
  const ranges = (time: number): number[][] =>
    loaded.candidates(time, 0, 11).map(({ from, below }) => [from, below]);
  expect(ranges(0)).toEqual([
    [1, 6],
    [6, 7],
    [7, 11],
  ]);
  expect(ranges(300)).toEqual([[1, 6]]);
});
