import { expect, test } from "bun:test";
import * as fc from "fast-check";
import {
  SourceSelection,
  type Transforms,
} from "../../../../../src/jetstream/stream/source/source-selection.ts";
import { collide, isSubset } from "../../../../../src/subjects/overlap.ts";
import { crossed, stepsOf } from "../../../../support/wildcard-lists.ts";

function selectionOf(transforms: Transforms): SourceSelection {
  return new SourceSelection(
    transforms.map(({ src }) => src),
    transforms,
  );
}

test("a selection includes another if it gives each of its filters the same transforms", async () => {
  const token = fc.constantFrom("a", "b", "c", "*");
  const src = fc.tuple(token, token, token).map((tokens) => tokens.join("."));
  const part = fc.array(fc.record({ src, dest: fc.constantFrom("x", "y") }), { maxLength: 6 });
  const applying = (all: Transforms, pattern: string): string =>
    JSON.stringify(all.filter((one) => collide(one.src, pattern)));
  const property = fc.property(part, part, part, fc.boolean(), (head, middle, tail, reverses) => {
    const last = { src: "z", dest: "z" };
    const ours = [...head, ...middle, ...tail, last];
    const theirs = [...head, ...(reverses ? middle.toReversed() : []), ...tail, last];
    const includes = (outer: Transforms, inner: Transforms): boolean =>
      inner.every(
        (one) =>
          outer.some((other) => isSubset(one.src, other.src)) &&
          applying(outer, one.src) === applying(inner, one.src),
      );
    expect(selectionOf(ours).includes(selectionOf(theirs))).toBe(includes(ours, theirs));
    expect(selectionOf(theirs).includes(selectionOf(ours))).toBe(includes(theirs, ours));
  });
  await fc.assert(property, { seed: 1, numRuns: 500 });
});

test("comparing selections takes steps in proportion to their transforms", () => {
  const transforms = crossed(3000).map((src) => ({ src, dest: "d" }));
  const reversed = selectionOf(transforms.toReversed());
  const steps = stepsOf(() => expect(selectionOf(transforms).equals(reversed)).toBe(true));
  expect(steps).toBeGreaterThan(0);
  expect(steps).toBeLessThan(500 * transforms.length);
});
