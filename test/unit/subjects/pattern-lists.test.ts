import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { collide, isSubset } from "../../../src/subjects/overlap.ts";
import { coveringIn, listsOverlap, overlappingIn } from "../../../src/subjects/pattern-lists.ts";

const pattern = fc
  .tuple(
    fc.array(fc.constantFrom("a", "b", "c", "d", "*"), { minLength: 2, maxLength: 4 }),
    fc.constantFrom("a", "b", "c", "d", "e", "*", ">"),
  )
  .map(([tokens, last]) => [...tokens, last].join("."));
const list = fc.array(pattern, { maxLength: 12, size: "max" });

test("lookups in lists agree with comparing every pair", async () => {
  const property = fc.property(list, list, (first, second) => {
    for (const wanted of second) {
      expect(overlappingIn(first, wanted)).toEqual(first.filter((one) => collide(one, wanted)));
      expect(coveringIn(first, wanted)).toEqual(first.filter((one) => isSubset(wanted, one)));
    }
    expect(listsOverlap(first, second)).toBe(
      first.some((one) => second.some((other) => collide(one, other))),
    );
  });
  await fc.assert(property, { seed: 1, numRuns: 1000 });
});
