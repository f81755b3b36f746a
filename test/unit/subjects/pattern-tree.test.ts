import { expect, test } from "bun:test";
import fc from "fast-check";
import { collide, isSubset } from "../../../src/subjects/overlap.ts";
import { firstCollision, PatternTree } from "../../../src/subjects/pattern-tree.ts";

const token = fc.constantFrom("a", "b", "c", "*");
const pattern = fc
  .tuple(fc.array(token, { minLength: 0, maxLength: 3 }), fc.constantFrom("a", "b", "*", ">"))
  .map(([tokens, last]) => [...tokens, last].join("."));

test("patterns collide when some subject matches both", () => {
  fc.assert(
    fc.property(fc.array(pattern, { maxLength: 4 }), pattern, (taken, wanted) => {
      const subjects = new PatternTree();
      subjects.add(taken);
      expect(subjects.collides([wanted])).toBe(taken.some((other) => collide(other, wanted)));
    }),
  );
});

test("a removed pattern no longer collides, unless it was added twice", () => {
  const subjects = new PatternTree();
  subjects.add(["a.*", "b.>"]);
  subjects.add(["a.*"]);
  subjects.remove(["b.>", "a.*"]);
  expect(subjects.collides(["b.x"])).toBe(false);
  expect(subjects.collides(["a.x"])).toBe(true);
  subjects.remove(["a.*"]);
  expect(subjects.collides([">"])).toBe(false);
});

const patterns = fc.array(pattern, { maxLength: 5 });

test("pairs of patterns that overlap or contain each other are found within a tree", () => {
  fc.assert(
    fc.property(patterns, (all) => {
      const tree = new PatternTree(all);
      const related = (relation: (one: string, other: string) => boolean): boolean =>
        all.some((one, at) => all.some((other, place) => at !== place && relation(one, other)));
      expect(tree.hasCollision).toBe(related(collide));
      expect(tree.hasSubset).toBe(related(isSubset));
    }),
  );
});

test("the first pair that shares subjects is named", () => {
  fc.assert(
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
  const tree = new PatternTree(apart);
  expect(tree.hasCollision).toBe(false);
  expect(tree.hasSubset).toBe(false);
  expect(tree.collides(numbers.map((number) => `*.k${number}.z`))).toBe(true);
  expect(tree.collides(numbers.map((number) => `*.k${number}`))).toBe(true);
  expect(tree.collides(numbers.map((number) => `a.*.z${number}`))).toBe(false);
  expect(firstCollision([...apart, "b4999.c"])).toEqual([apart.length - 1, apart.length]);
});

test("a subject may have any number of tokens", () => {
  const long = `${"a.".repeat(50_000)}a`;
  const tree = new PatternTree([long, `${long}.b`]);
  expect(tree.hasCollision).toBe(false);
  expect(tree.collides([`${long}.*`])).toBe(true);
  tree.remove([long, `${long}.b`]);
  expect(tree.collides([">"])).toBe(false);
});

test("a lookup by subject returns a matching pattern, if there is one", () => {
  const subject = fc.array(fc.constantFrom("a", "b", "c"), { minLength: 1, maxLength: 4 });
  fc.assert(
    fc.property(fc.array(pattern, { maxLength: 5 }), subject, (taken, tokens) => {
      const matching = taken.filter((one) => collide(one, tokens.join(".")));
      const found = new PatternTree(taken).patternFor(tokens.join("."));
      expect(matching.length === 0 ? [null] : matching).toContain(found);
    }),
  );
});
