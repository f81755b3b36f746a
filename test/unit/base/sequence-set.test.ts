import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { SequenceSet } from "../../../src/base/sequence-set.ts";
import { scaled } from "../../support/seeds.ts";

function runsOf(set: SequenceSet, from = 0): readonly (readonly [number, number])[] {
  const runs: [number, number][] = [];
  set.eachRun((first, last) => {
    runs.push([first, last]);
    return true;
  }, from);
  return runs;
}

function plainRuns(plain: ReadonlySet<number>, from = 0): readonly (readonly [number, number])[] {
  const runs: [number, number][] = [];
  for (const sequence of [...plain].sort((one, other) => one - other)) {
    const last = runs.at(-1);
    if (sequence < from) {
      continue;
    }
    if (last !== undefined && last[1] === sequence - 1) {
      last[1] = sequence;
    } else {
      runs.push([sequence, sequence]);
    }
  }
  return runs;
}

/** Generates sequences near the set's internal block boundaries, where bugs are most likely. */
const sequence = fc.oneof(
  fc.integer({ min: 0, max: 300 }),
  fc.integer({ min: 65_400, max: 65_700 }),
  fc.integer({ min: 131_000, max: 131_200 }),
);

const step = fc.oneof(
  fc.record({ kind: fc.constant("add" as const), at: sequence }),
  fc.record({ kind: fc.constant("remove" as const), at: sequence }),
  fc.record({ kind: fc.constant("below" as const), at: sequence }),
  fc.record({ kind: fc.constant("range" as const), at: sequence, to: sequence }),
  fc.record({ kind: fc.constant("cut" as const), at: sequence, to: sequence }),
  fc.record({ kind: fc.constant("comb" as const), at: sequence }),
  fc.record({ kind: fc.constant("wide" as const), at: fc.constantFrom(0, 65_536, 65_530) }),
);

type Step = typeof step extends fc.Arbitrary<infer Made> ? Made : never;

function apply(set: SequenceSet, plain: Set<number>, made: Step): void {
  const { kind, at } = made;
  switch (kind) {
    case "add":
      expect(set.add(at)).toBe(!plain.has(at));
      plain.add(at);
      return;
    case "remove":
      expect(set.remove(at)).toBe(plain.delete(at));
      return;
    case "below":
      expect(set.removeBelow(at)).toBe(dropBetween(plain, 0, at - 1));
      return;
    case "cut":
      expect(set.removeRange(at, made.to)).toBe(dropBetween(plain, at, made.to));
      return;
    case "comb":
      for (let one = at; one < at + 900; one += 3) {
        apply(set, plain, { kind: plain.has(one) ? "remove" : "add", at: one });
      }
      return;
    default: {
      const to = kind === "wide" ? at + 70_000 : made.to;
      set.addRange(at, to);
      for (let one = at; one <= to; one++) {
        plain.add(one);
      }
    }
  }
}

function dropBetween(plain: Set<number>, first: number, last: number): number {
  const gone = [...plain].filter((one) => one >= first && one <= last);
  for (const one of gone) {
    plain.delete(one);
  }
  return gone.length;
}

function absentFrom(plain: ReadonlySet<number>, from: number, direction: 1 | -1): number {
  let at = from;
  while (plain.has(at)) {
    at += direction;
  }
  return at;
}

describe("a set of sequences", () => {
  test("agrees with a plain set after any steps", async () => {
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40 }), sequence, (steps, probe) => {
        const set = new SequenceSet();
        const plain = new Set<number>();
        for (const made of steps) {
          apply(set, plain, made);
          expect(set.size).toBe(plain.size);
        }
        expect(runsOf(set)).toEqual(plainRuns(plain));
        expect(runsOf(set, probe)).toEqual(plainRuns(plain, probe));
        expect(set.has(probe)).toBe(plain.has(probe));
        expect(set.nextAbsent(probe)).toBe(absentFrom(plain, probe, 1));
        expect(set.previousAbsent(probe)).toBe(absentFrom(plain, probe, -1));
        const between = [...plain].filter((one) => one >= 100 && one <= probe).length;
        expect(set.countBetween(100, probe)).toBe(between);
        const loaded = SequenceSet.load(set.dump());
        expect(loaded === null ? null : runsOf(loaded)).toEqual(plainRuns(plain));
        expect(loaded?.size).toBe(plain.size);
      }),
      { numRuns: scaled(50) },
    );
  });

  test("stores every second one of a million sequences in a bitmap, and releases it", () => {
    const set = new SequenceSet();
    for (let at = 1; at < 1_000_000; at += 2) {
      set.add(at);
    }
    expect(set.size).toBe(500_000);
    expect(set.memoryBytes).toBeLessThan(140_000);
    expect(set.countBetween(0, 999_999)).toBe(500_000);
    expect(set.countBetween(10, 19)).toBe(5);
    const loaded = SequenceSet.load(set.dump());
    expect(loaded?.has(999_999)).toBe(true);
    expect(loaded?.has(999_998)).toBe(false);
    expect(loaded?.size).toBe(500_000);
  });

  test("removes a range of any length at once", () => {
    const set = new SequenceSet();
    set.addRange(10, 2 ** 52);
    expect(set.removeRange(12, 2 ** 51)).toBe(2 ** 51 - 11);
    set.removeRange(2 ** 51 + 2, Number.MAX_SAFE_INTEGER);
    expect(runsOf(set)).toEqual([
      [10, 11],
      [2 ** 51 + 1, 2 ** 51 + 1],
    ]);
  });

  test("releases a bitmap that has become nearly full", () => {
    const set = new SequenceSet();
    for (const start of [0, 3]) {
      for (let at = start; at < 65_536; at += 2) {
        set.add(at);
      }
    }
    expect(runsOf(set)).toEqual([
      [0, 0],
      [2, 65_535],
    ]);
    expect(set.memoryBytes).toBeLessThan(1000);
  });

  test("stores ranges of any length in a few numbers", () => {
    const set = new SequenceSet();
    set.addRange(10, 2 ** 52);
    expect(set.size).toBe(2 ** 52 - 9);
    expect(set.memoryBytes).toBeLessThan(10_000);
    expect(set.nextAbsent(10)).toBe(2 ** 52 + 1);
    expect(set.remove(2 ** 40)).toBe(true);
    expect(runsOf(set)).toEqual([
      [10, 2 ** 40 - 1],
      [2 ** 40 + 1, 2 ** 52],
    ]);
    expect(set.removeBelow(2 ** 41)).toBe(2 ** 41 - 11);
    expect(runsOf(set)).toEqual([[2 ** 41, 2 ** 52]]);
    expect(SequenceSet.load(set.dump())?.size).toBe(set.size);
  });

  test("merges sequences added one by one into one range", () => {
    const set = new SequenceSet();
    for (let at = 199_999; at >= 0; at--) {
      set.add(at);
    }
    expect(runsOf(set)).toEqual([[0, 199_999]]);
    expect(set.memoryBytes).toBeLessThan(20_000);
  });

  test("adds a range to a bitmap and across short runs", () => {
    for (const stride of [3, 300]) {
      const set = new SequenceSet();
      for (let at = 0; at < 60_000; at += stride) {
        set.add(at);
      }
      set.addRange(2, 59_000);
      expect(runsOf(set).slice(0, 2)).toEqual([
        [0, 0],
        [2, stride === 3 ? 59_001 : 59_000],
      ]);
      expect(set.size).toBe(runsOf(set).reduce((sum, [first, last]) => sum + last - first + 1, 0));
      set.addRange(1, 65_535);
      expect([set.size, set.memoryBytes]).toEqual([65_536, 160]);
    }
  });

  test("loads long runs without visiting their members", () => {
    const count = 100_000;
    const dump = new Float64Array(1 + 2 * count);
    for (let run = 0; run < count; run++) {
      dump.set([run * 131_072 + 1, run * 131_072 + 131_070], 1 + 2 * run);
    }
    expect(SequenceSet.load(new Uint8Array(dump.buffer))?.size).toBe(count * 131_070);
  });

  test("rejects bytes that are not a valid dump", () => {
    const good = new SequenceSet();
    good.addRange(5, 9);
    const bytes = good.dump();
    expect(SequenceSet.load(bytes.subarray(0, bytes.length - 1))).toBeNull();
    expect(SequenceSet.load(new Uint8Array(0))).toBeNull();
    expect(SequenceSet.load(new Uint8Array(24).fill(255))).toBeNull();
  });
});

test("a copy keeps its runs, bitmaps and full spans when the original changes", () => {
  const set = new SequenceSet();
  set.addRange(10, 20);
  for (let member = 70_000; member < 72_000; member += 2) {
    set.add(member);
  }
  set.addRange(131_072, 400_000);
  const [copy, before] = [set.copy(), set.dump()];
  for (const member of [10, 70_000, 200_000]) {
    set.remove(member);
  }
  expect(copy.dump()).toEqual(before);
  expect(copy.size).toBe(set.size + 3);
});
