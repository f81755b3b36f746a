import { describe, expect, test } from "bun:test";
import fc from "fast-check";
import { DeadlineQueue } from "../../../src/base/deadline-queue.ts";
import { atOnce } from "../../../src/base/gradual.ts";
import { BytesSource } from "../../support/byte-snapshots.ts";

function filled(entries: readonly (readonly [number, number])[]): {
  queue: DeadlineQueue;
  alive: Set<number>;
} {
  const alive = new Set<number>();
  const queue = new DeadlineQueue((id) => alive.has(id));
  for (const [id, deadline] of entries) {
    alive.add(id);
    queue.add(id, deadline);
  }
  return { queue, alive };
}

describe("a queue of deadlines", () => {
  test("returns due entries earliest first, and keeps them while they are live", () => {
    const { queue, alive } = filled([
      [1, 30],
      [2, 10],
      [3, 20],
      [4, 10],
    ]);
    expect(queue.next()).toBe(10);
    expect(queue.due(9, 10)).toEqual([]);
    expect(queue.due(20, 10)).toEqual([2, 4, 3]);
    expect(queue.due(20, 2)).toEqual([2, 4]);
    alive.delete(2);
    alive.delete(4);
    expect(queue.due(100, 10)).toEqual([3, 1]);
    alive.clear();
    expect(queue.next()).toBe(0);
    expect(queue.due(100, 10)).toEqual([]);
  });

  test("agrees with sorting, whatever is added and dropped", () => {
    const entry = fc.record({ deadline: fc.integer({ min: 1, max: 50 }), dies: fc.boolean() });
    fc.assert(
      fc.property(
        fc.array(entry, { maxLength: 200 }),
        fc.integer({ min: 0, max: 60 }),
        (all, now) => {
          const entries = all.map(({ deadline }, id) => [id, deadline] as const);
          const { queue, alive } = filled(entries);
          for (const [id, { dies }] of all.entries()) {
            if (dies) {
              alive.delete(id);
              queue.noteDead();
            }
          }
          const expected = entries
            .filter(([id, deadline]) => alive.has(id) && deadline <= now)
            .sort(([one, first], [other, second]) => first - second || one - other)
            .map(([id]) => id);
          expect(queue.due(now, 1000)).toEqual(expected);
          const again = new DeadlineQueue((id) => alive.has(id));
          const dump = queue.dump();
          expect(atOnce(again.load(new BytesSource(dump), dump.length))).toBe(true);
          expect(again.due(now, 1000)).toEqual(expected);
        },
      ),
      { numRuns: 200 },
    );
  });

  test("forgets dead entries before they are due", () => {
    const entries = Array.from({ length: 10_000 }, (_, id) => [id, 1_000_000 - id] as const);
    const { queue, alive } = filled(entries);
    for (let id = 0; id < 9_990; id++) {
      alive.delete(id);
      queue.noteDead();
    }
    expect(queue.size).toBeLessThan(2_000);
    expect(queue.memoryBytes).toBeLessThan(70_000);
    expect(queue.due(2_000_000, 3)).toEqual([9_999, 9_998, 9_997]);
  });

  test("finds a live entry after many dead ones", () => {
    const entries = Array.from({ length: 500 }, (_, id) => [id, id + 1] as const);
    const { queue, alive } = filled(entries);
    alive.clear();
    alive.add(499);
    expect(queue.next()).toBe(500);
    expect(queue.due(500, 5)).toEqual([499]);
    expect(queue.size).toBe(1);
  });

  test("rejects bytes that are not a valid dump", () => {
    expect(atOnce(filled([]).queue.load(new BytesSource(new Uint8Array(15)), 15))).toBe(false);
  });
});
