import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { collide, isSubset, matches } from "../../../src/subjects/overlap.ts";
import {
  maxOverlapSteps,
  maxOverlapStepsPerToken,
  OverlapBudget,
} from "../../../src/subjects/overlap-budget.ts";
import { firstCollision, PatternTrie } from "../../../src/subjects/pattern-trie.ts";
import { shapes, tangled } from "../../support/wildcard-lists.ts";

const token = fc.constantFrom("a", "b", "c", "*");
const pattern = fc
  .tuple(fc.array(token, { minLength: 0, maxLength: 3 }), fc.constantFrom("a", "b", "*", ">"))
  .map(([tokens, last]) => [...tokens, last].join("."));

test("patterns collide when some subject matches both", async () => {
  await fc.assert(
    fc.property(fc.array(pattern, { maxLength: 4 }), pattern, (taken, wanted) => {
      const subjects = PatternTrie.of(taken);
      expect(subjects.collides([wanted])).toBe(taken.some((other) => collide(other, wanted)));
    }),
  );
});

test("a removed pattern no longer collides, unless it was added twice", () => {
  const subjects = PatternTrie.of(["a.*", "b.>", "a.*"]);
  subjects.remove("b.>", "b.>");
  subjects.remove("a.*", "a.*");
  expect(subjects.collides(["b.x"])).toBe(false);
  expect(subjects.collides(["a.x"])).toBe(true);
  subjects.remove("a.*", "a.*");
  expect(subjects.collides([">"])).toBe(false);
});

const patterns = fc.array(pattern, { maxLength: 5 });

test("pairs of patterns that overlap or contain each other are found within a trie", async () => {
  await fc.assert(
    fc.property(patterns, (all) => {
      const tree = PatternTrie.of(all);
      const related = (relation: (one: string, other: string) => boolean): boolean =>
        all.some((one, at) => all.some((other, place) => at !== place && relation(one, other)));
      expect(tree.hasCollision(new OverlapBudget())).toBe(related(collide));
      expect(tree.hasSubset(new OverlapBudget())).toBe(related(isSubset));
    }),
  );
});

test("the first pair that shares subjects is named", async () => {
  await fc.assert(
    fc.property(patterns, (all) => {
      const meets = (one: string, from: number): number =>
        all.findIndex((other, place) => place >= from && collide(one, other));
      const first = all.findIndex((one, at) => meets(one, at + 1) !== -1);
      expect(firstCollision(all, new OverlapBudget())).toEqual(
        first === -1 ? null : [first, meets(all[first] ?? "", first + 1)],
      );
    }),
  );
});

test("longer lists of mixed wildcards get the results of comparing every pair", async () => {
  const longPattern = fc
    .tuple(fc.array(token, { minLength: 3, maxLength: 5 }), fc.nat(24))
    .map(([tokens, last]) => [...tokens, ["*", ">"][last] ?? last].join("."));
  const list = fc.array(longPattern, { maxLength: 30, size: "max" });
  const outcomes = new Set<string>();
  const property = fc.property(list, list, (all, others) => {
    const trie = PatternTrie.of(all);
    const related = (relation: (one: string, other: string) => boolean): boolean =>
      all.some((one, at) => all.some((other, index) => at !== index && relation(one, other)));
    const isShared = all.some((one) => others.some((other) => collide(one, other)));
    const expected = [related(collide), related(isSubset), isShared];
    const budget = new OverlapBudget();
    expect([trie.hasCollision(budget), trie.hasSubset(budget), trie.collides(others)]).toEqual(
      expected,
    );
    outcomes.add(expected.join());
  });
  await fc.assert(property, { seed: 1, numRuns: 2000 });
  // A subset is also a collision, so two of the eight combinations cannot occur.
  expect(outcomes.size).toBe(6);
});

test.each(Object.entries(shapes))("%s need no more steps than their size allows", (_, shape) => {
  const all = shape(8000);
  const trie = PatternTrie.of(all);
  const checks = [
    (budget: OverlapBudget) => trie.hasCollision(budget),
    (budget: OverlapBudget) => trie.hasSubset(budget),
    (budget: OverlapBudget) => trie.collides(shape(8000, "x"), budget),
  ];
  for (const check of checks) {
    expect(check(new OverlapBudget(0))).toBe(false);
  }
  const last = all.length - 1;
  expect(firstCollision([...all, all[last] ?? ""], new OverlapBudget(0))).toEqual([last, last + 1]);
});

test("a few literal subjects are compared with a large trie in a few steps", () => {
  const budget = new OverlapBudget();
  const trie = PatternTrie.of(Object.values(shapes).flatMap((shape) => shape(2000)));
  expect(trie.collides(["z.2.3.new", "y.new"], budget)).toBe(false);
  expect(budget.spent).toBeLessThan(100);
});

test("a check of patterns that cannot be compared in linear time ends at the limit", () => {
  const few = new OverlapBudget();
  expect(PatternTrie.of(tangled(500)).hasCollision(few)).toBe(false);
  const budget = new OverlapBudget();
  expect(firstCollision(tangled(4000), budget)).toBeNull();
  expect(budget.isExhausted).toBe(true);
  expect(budget.spent).toBeLessThan(maxOverlapSteps + maxOverlapStepsPerToken * 4000 * 22);
});

// Compared pair by pair, these would take minutes.
test("a very large number of patterns, including wildcards, is checked at once", () => {
  const numbers = Array.from({ length: 5_000 }, (_, number) => number);
  const apart = numbers.flatMap((number) => [`a.*.x${number}`, `a.k${number}.y`, `b${number}.>`]);
  const tree = PatternTrie.of(apart);
  expect(tree.hasCollision(new OverlapBudget())).toBe(false);
  expect(tree.hasSubset(new OverlapBudget())).toBe(false);
  expect(tree.collides(numbers.map((number) => `*.k${number}.z`))).toBe(true);
  expect(tree.collides(numbers.map((number) => `*.k${number}`))).toBe(true);
  expect(tree.collides(numbers.map((number) => `a.*.z${number}`))).toBe(false);
  expect(firstCollision([...apart, "b4999.c"], new OverlapBudget())).toEqual([
    apart.length - 1,
    apart.length,
  ]);
});

test("a subject may have any number of tokens", () => {
  const long = `${"a.".repeat(100_000)}a`;
  const stars = long.replaceAll("a", "*");
  const all = [long, `${stars}.b`];
  const trie = PatternTrie.of(all);
  expect(trie.hasCollision(new OverlapBudget())).toBe(false);
  expect(trie.collides([`${long}.*`])).toBe(true);
  expect(trie.match(`${long}.b`)).toEqual(all.slice(1));
  expect(trie.matchTopic(long)).toEqual([long]);
  expect(trie.covering(`${stars}.b`)).toEqual(all.slice(1));
  expect(trie.colliding(">")).toEqual(all);
  for (const one of all) {
    trie.remove(one, one);
  }
  expect(trie.isEmpty).toBe(true);
});

test("a pattern may have any number of values", () => {
  const trie = new PatternTrie<number>();
  for (let value = 0; value < 1_000_000; value++) {
    trie.add("a.>", value);
  }
  expect(trie.match("a.b").length).toBe(1_000_000);
  expect(trie.colliding(">").length).toBe(1_000_000);
});

test("after any additions and removals, lookups agree with comparing each pattern", async () => {
  const change = fc.record({ isAdded: fc.boolean(), pattern, value: fc.nat(1) });
  const property = fc.property(
    fc.array(change, { maxLength: 60, size: "max" }),
    pattern,
    (changes, wanted) => {
      const trie = new PatternTrie<string>();
      const entries: string[] = [];
      for (const { isAdded, pattern: changed, value } of changes) {
        const entry = `${changed} ${value}`;
        if (isAdded) {
          trie.add(changed, entry);
          entries.push(entry);
        } else {
          trie.remove(changed, entry);
          entries.splice(entries.indexOf(entry), entries.includes(entry) ? 1 : 0);
        }
      }
      const where = (rule: (entry: string) => boolean): string[] =>
        entries.filter((entry) => rule(entry.slice(0, -2))).sort();
      expect(trie.match(wanted).sort()).toEqual(where((one) => matches(one, wanted)));
      expect(trie.covering(wanted).sort()).toEqual(where((one) => isSubset(wanted, one)));
      expect(trie.colliding(wanted).sort()).toEqual(where((one) => collide(one, wanted)));
      expect(trie.collides([wanted])).toBe(where((one) => collide(one, wanted)).length > 0);
      for (const entry of entries) {
        trie.remove(entry.slice(0, -2), entry);
      }
      expect(trie.isEmpty).toBe(true);
    },
  );
  await fc.assert(property, { seed: 1, numRuns: 1000 });
});
