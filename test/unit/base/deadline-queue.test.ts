import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { DeadlineQueue } from "../../../src/base/deadline-queue.ts";
import { atOnce } from "../../../src/base/gradual.ts";
import { BytesSource, bytesOf } from "../../support/byte-snapshots.ts";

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

  test("agrees with sorting, whatever is added and dropped", async () => {
    const entry = fc.record({ deadline: fc.integer({ min: 1, max: 50 }), dies: fc.boolean() });
    await fc.assert(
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
          const dump = bytesOf(queue.snapshot());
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

  test("keeps its order through sweeps, and checks few entries for each death", async () => {
    const number = fc.noBias(fc.integer({ min: 1, max: 3000 }));
    await fc.assert(
      fc.property(fc.iterator(number, { minLength: Number.POSITIVE_INFINITY }), (numbers) => {
        const alive = new Map<number, number>();
        let [checks, maxChecks] = [0, 0];
        const queue = new DeadlineQueue((id) => ++checks > 0 && alive.has(id));
        for (let id = 0; id < 20_000; id++) {
          const deadline = Number(numbers.next().value);
          alive.set(id, deadline);
          queue.add(id, deadline);
          for (const dying of [id - Number(numbers.next().value), id - 3000]) {
            checks = 0;
            if (alive.delete(dying)) {
              queue.noteDead();
            }
            maxChecks = Math.max(maxChecks, checks);
          }
        }
        expect(maxChecks).toBeLessThan(50);
        expect(queue.size).toBeLessThan(3 * alive.size);
        const taken: [number, number][] = [];
        for (let deadline = queue.next(); deadline > 0; deadline = queue.next()) {
          taken.push([queue.takeNext(), deadline]);
        }
        expect(taken).toEqual([...alive].sort(([, first], [, second]) => first - second));
      }),
      { numRuns: 5 },
    );
  });

  test("drops a long run of dead entries in steps", () => {
    const { queue, alive } = filled(Array.from({ length: 50_000 }, (_, id) => [id, id + 1]));
    alive.clear();
    alive.add(0).add(49_999);
    expect(queue.due(50_000, 5)).toEqual([0]);
    alive.delete(0);
    expect(queue.trim()).toBe(false);
    expect(queue.size).toBeGreaterThan(45_000);
    expect(Array.from({ length: 25 }, () => queue.trim())).toContain(true);
    expect(queue.due(50_000, 5)).toEqual([49_999]);
  });

  test.each([4097, 16_384, 30_000])("a snapshot of %d entries ignores later changes", (count) => {
    const entries = Array.from(
      { length: count },
      (_, at) => [at, 1 + ((at * 7919) % 5003)] as const,
    );
    const { queue, alive } = filled(entries);
    const expected = queue.due(6000, count);
    let id = count;
    using snapshot = queue.snapshot();
    const dump = bytesOf(snapshot, () => {
      for (let left = 500; left > 0; left--, id++) {
        alive.delete(queue.takeNext());
        queue.add(id, id % 6000);
        queue.add(-id, 1);
      }
    });
    const again = new DeadlineQueue(() => true);
    expect(atOnce(again.load(new BytesSource(dump), dump.length))).toBe(true);
    expect(again.due(6000, count)).toEqual(expected);
  });

  test("rejects bytes that are not a valid dump", () => {
    expect(atOnce(filled([]).queue.load(new BytesSource(new Uint8Array(15)), 15))).toBe(false);
  });
});
