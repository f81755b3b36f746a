import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { matches } from "../../../src/subjects/overlap.ts";
import { anyByte, deadState, noByte, PatternSteps } from "../../../src/subjects/pattern-steps.ts";

const bytesOf = (text: string): Uint8Array =>
  Uint8Array.from(text, (character) => character.charCodeAt(0));

const subject = fc
  .array(fc.constantFrom("a", "b", "ab", "abc", "*", ">"), { minLength: 1, maxLength: 4 })
  .map((tokens) => tokens.join("."));
const pattern = subject.filter((text) => !text.slice(0, -1).includes(">"));

test("a set of patterns matches a subject if any one of them does", async () => {
  await fc.assert(
    fc.property(fc.array(pattern, { maxLength: 6 }), subject, (patterns, published) => {
      const steps = new PatternSteps(patterns);
      const bytes = bytesOf(`..${published}.`);
      expect(steps.matchesAt(bytes, 2, published.length)).toBe(
        patterns.some((one) => matches(one, published)),
      );
    }),
  );
});

test("the next expected byte is reported if there is only one", () => {
  const steps = new PatternSteps(["a.b", "a.c", "a.c.d"]);
  const [start = deadState] = steps.starts;
  expect(steps.starts).toHaveLength(1);
  expect(steps.wanted(start)).toBe(0x61);
  const behind = (text: string): number =>
    bytesOf(text).reduce((at, byte) => steps.step(at, byte), start);
  expect(steps.wanted(behind("a."))).toBe(anyByte);
  expect(steps.wanted(behind("a.b"))).toBe(noByte);
  expect(steps.wanted(behind("a.c"))).toBe(0x2e);
  expect(behind("a.x")).toBe(deadState);
});

// Followed one by one, these would take minutes.
test("a very large number of patterns, including wildcards, is matched at once", () => {
  const numbers = Array.from({ length: 20_000 }, (_, number) => number);
  const steps = new PatternSteps(numbers.flatMap((number) => [`a.x.k${number}`, `a.*.w${number}`]));
  const found = numbers.filter((number) => {
    const published = bytesOf(`a.y.w${number * 2}`);
    return steps.matchesAt(published, 0, published.length);
  });
  expect(found).toHaveLength(10_000);
});
