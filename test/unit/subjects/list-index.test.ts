import { expect, test } from "bun:test";
import { ListIndex } from "../../../src/subjects/list-index.ts";
import { collide } from "../../../src/subjects/overlap.ts";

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
