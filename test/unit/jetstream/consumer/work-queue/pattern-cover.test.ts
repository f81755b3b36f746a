// Tests how a full list of reserved patterns collapses.

import { expect, test } from "bun:test";
import {
  maxReservedPatterns,
  PatternCover,
} from "../../../../../src/jetstream/consumer/work-queue/pattern-cover.ts";
import { isSubset } from "../../../../../src/subjects/overlap.ts";
import { isValidSubject } from "../../../../../src/subjects/subject.ts";
import { SimulatedRandom } from "../../../../simulation/host/simulated-random.ts";
import { seeds } from "../../../../support/seeds.ts";

/** Returns `count` patterns, with a number in place of each "N". */
function numbered(form: string, count: number): readonly string[] {
  return Array.from({ length: count }, (_, at) => form.replaceAll("N", `${at}`));
}

function coverOf(patterns: readonly string[]): readonly string[] {
  const cover = new PatternCover();
  for (const pattern of patterns) {
    cover.add([pattern], 1);
  }
  return cover.patterns.toSorted();
}

test("patterns within the limit stay as they are", () => {
  const patterns = numbered("q.task.N", maxReservedPatterns);
  expect(coverOf(patterns)).toEqual(patterns.toSorted());
});

test.each([
  ["q.task.N", "q.task.*"],
  ["q.tN.>", "q.*.>"],
  ["q.N.jobs.N", "q.*.jobs.*"],
])("many patterns like %s become %s, and the others stay", (form, common) => {
  const others = ["q.mail", "r.print.1"];
  const expected = [common, ...others].toSorted();
  expect(coverOf([...others, ...numbered(form, 100)])).toEqual(expected);
  expect(coverOf([...numbered(form, 32), ...others])).toEqual(expected);
});

test("the workers of many tenants collapse by their kind of job", () => {
  const patterns = numbered("q.N", 100).flatMap((tenant) => [`${tenant}.mail`, `${tenant}.print`]);
  expect(coverOf(patterns)).toEqual(["q.*.mail", "q.*.print"]);
});

test("a collapsed pattern lasts as long as its last member, and no other is prolonged", () => {
  const cover = new PatternCover();
  cover.add([">"], 5);
  for (const [at, pattern] of numbered("q.task.N", maxReservedPatterns).entries()) {
    cover.add([pattern], 10 + at);
  }
  expect(cover.add(["q.task.late"], 99, 41)).toBe(false);
  cover.dropEnded(5);
  expect(cover.entries).toEqual([["q.task.*", 41]]);
});

test("a long list of patterns is reduced at once", () => {
  const cover = new PatternCover();
  cover.add(numbered("q.task.N", 30_000), 1);
  expect(cover.patterns).toEqual(["q.task.*"]);
});

test.each([...seeds(10)])("every added pattern stays covered until its time (seed %d)", (seed) => {
  const random = new SimulatedRandom(seed);
  const cover = new PatternCover();
  const added = Array.from({ length: 200 }, (): [string, number] => {
    const length = random.pick([1, 2, 3, 3, 4, 20]);
    const tokens = Array.from({ length }, () => random.pick([..."abcdefg*"]));
    return [[...tokens, ...(random.isOne(9) ? [">"] : [])].join("."), random.below(50)];
  });
  for (const [pattern, untilMillis] of added) {
    cover.add([pattern], untilMillis);
    expect(cover.size).toBeLessThanOrEqual(maxReservedPatterns);
  }
  const { entries, patterns } = cover;
  const isCovered = ([pattern, untilMillis]: [string, number]): boolean =>
    entries.some(([wider, until]) => until >= untilMillis && isSubset(pattern, wider));
  expect(added.filter((one) => !isCovered(one))).toEqual([]);
  expect(patterns.filter((pattern) => !isValidSubject(pattern))).toEqual([]);
});
