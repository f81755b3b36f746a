import { expect, test } from "bun:test";
import { outcomeOf, ratiosOf, ratioText, spreadOf } from "../../../bench/report/statistics.ts";

test("a ratio is the median of the pairs' ratios, not the ratio of the medians", () => {
  const runs = [
    [10, 5],
    [20, 40],
    [300, 20],
  ].map(([mine = 0, theirs = 0]) => ({ a: { rate: mine }, b: { rate: theirs } }));
  expect(ratioText(spreadOf(ratiosOf(runs, ["a", "b"], "rate")))).toBe("2.00x (0.50–15.0)");
});

test("a pair counts only if both of its runs have the figure, also after it was saved", () => {
  const runs = [
    { a: { rate: 1 } },
    { a: { rate: Number.NaN }, b: { rate: 1 } },
    { a: { rate: 1 }, b: { rate: Number.NaN } },
    { a: { rate: 6 }, b: { rate: 2 } },
  ];
  expect(ratiosOf(JSON.parse(JSON.stringify(runs)), ["a", "b"], "rate")).toEqual([3]);
});

test.each([
  [[1.01, 2, 3], "faster"],
  [[0.99, 2, 3], "level"],
  [[1.004, 2, 3], "level"],
  [[0.2, 0.3, 1], "level"],
  [[0.2, 0.3, 0.99], "slower"],
] as const)("the ratios %j are %s", (ratios, outcome) => {
  expect(outcomeOf(spreadOf(ratios))).toBe(outcome);
});
