import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { collide, isSubset, matches } from "../../../src/subjects/overlap.ts";
import { firstCollision, PatternTrie } from "../../../src/subjects/pattern-trie.ts";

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
      expect(tree.hasCollision).toBe(related(collide));
      expect(tree.hasSubset).toBe(related(isSubset));
    }),
  );
});

test("the first pair that shares subjects is named", async () => {
  await fc.assert(
    fc.property(patterns, (all) => {
      const meets = (one: string, from: number): number =>
        all.findIndex((other, place) => place >= from && collide(one, other));
      const first = all.findIndex((one, at) => meets(one, at + 1) !== -1);
      expect(firstCollision(all)).toEqual(
        first === -1 ? null : [first, meets(all[first] ?? "", first + 1)],
      );
    }),
  );
});

// Compared pair by pair, these would take minutes.
test("a very large number of patterns, including wildcards, is checked at once", () => {
  const numbers = Array.from({ length: 5_000 }, (_, number) => number);
  const apart = numbers.flatMap((number) => [`a.*.x${number}`, `a.k${number}.y`, `b${number}.>`]);
  const tree = PatternTrie.of(apart);
  expect(tree.hasCollision).toBe(false);
  expect(tree.hasSubset).toBe(false);
  expect(tree.collides(numbers.map((number) => `*.k${number}.z`))).toBe(true);
  expect(tree.collides(numbers.map((number) => `*.k${number}`))).toBe(true);
  expect(tree.collides(numbers.map((number) => `a.*.z${number}`))).toBe(false);
  expect(firstCollision([...apart, "b4999.c"])).toEqual([apart.length - 1, apart.length]);
});

test("a subject may have any number of tokens", () => {
  const long = `${"a.".repeat(100_000)}a`;
  const stars = long.replaceAll("a", "*");
  const all = [long, `${stars}.b`];
  const trie = PatternTrie.of(all);
  expect(trie.hasCollision).toBe(false);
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
