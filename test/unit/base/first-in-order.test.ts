import { expect, test } from "bun:test";
import { FirstInOrder } from "../../../src/base/first-in-order.ts";

test.each([0, 1, 7, 1500, 20_000])("returns the same first %d items as a full sort", (max) => {
  const compare = (one: number, other: number): number => one - other;
  const items = Array.from({ length: 12_000 }, (_, index) => (index * 7919) % 5003);
  const first = new FirstInOrder(compare, max);
  for (const item of items) {
    first.add(item);
  }
  expect(first.items()).toEqual(items.toSorted(compare).slice(0, max));
});
