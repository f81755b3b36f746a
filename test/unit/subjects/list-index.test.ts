import { expect, test } from "bun:test";
import { ListIndex } from "../../../src/subjects/list-index.ts";
import { collide } from "../../../src/subjects/overlap.ts";
import { shapes, stepsOf, tangled } from "../../support/wildcard-lists.ts";

const tokens = ["a", "b", "*", ">", ""];
const extended = (all: string[]): string[] =>
  all.flatMap((start) => tokens.map((token) => `${start}.${token}`));
const patterns = [...extended(extended(tokens)), ...tokens, ...extended(tokens)];

test("the candidates of a growing list include every overlapping item in order, even an invalid one", () => {
  const index = new ListIndex<string>((item) => item);
  const list: string[] = [];
  for (const length of [0, 3, 5, 40, patterns.length]) {
    list.push(...patterns.slice(list.length, length));
    for (const pattern of patterns) {
      const overlaps = (item: string): boolean => collide(item, pattern);
      expect(index.candidates(list, pattern).filter(overlaps)).toEqual(list.filter(overlaps));
    }
  }
});

test.each(Object.entries(shapes))(
  "a search for each of many %s takes a bounded number of steps",
  (_, shape) => {
    const index = new ListIndex<string>((item) => item);
    const list = shape(4000);
    let found: (readonly string[])[] = [];
    const steps = stepsOf(() => {
      found = list.map((pattern) => index.candidates(list, pattern));
    });
    expect(found).toEqual(list.map((pattern) => [pattern]));
    expect(steps).toBeLessThan(200 * list.length);
  },
);

test("a growing list gets a limited number of projections, which give the same candidates", () => {
  let indexings = 0;
  const index = new ListIndex<string>((item) => {
    indexings++;
    return item;
  });
  const list = ["z.a", "z.a.>", "z.*.b.>", "z..a"];
  const wanted = tangled(20, "x");
  for (const added of [tangled(100), tangled(150, "x")]) {
    list.push(...added);
    for (const pattern of wanted) {
      const expected = list.filter((item) => item === "z..a" || collide(item, pattern));
      for (let round = 0; round < 40; round++) {
        expect(index.candidates(list, pattern)).toEqual(expected);
      }
    }
  }
  expect(indexings).toBe(9 * list.length);
});
