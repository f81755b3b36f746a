// Compares the remembered order with a plain sort, while the names change.

import { expect, spyOn, test } from "bun:test";
import { atOnce } from "../../../src/base/gradual.ts";
import { NameOrder } from "../../../src/base/name-order.ts";
import { compareText } from "../../../src/base/text.ts";
import { SimulatedRandom } from "../../simulation/host/simulated-random.ts";

const byName = (one: { name: string }, other: { name: string }): number =>
  compareText(one.name, other.name);

test("overlapping sorts of a changing list each return their own items in order", () => {
  const random = new SimulatedRandom(1);
  const order = new NameOrder();
  let count = 0;
  const create = () => ({ name: `${["a", "ö", "😀", "\uffee"][random.below(4)]}${count++}` });
  let items = Array.from({ length: 700 }, create);
  for (let round = 0; round < 40; round++) {
    const [earlier, offset] = [items, random.below(700)];
    const unfinished = order.sort(earlier, 0);
    const step = unfinished.next();
    const at = random.below(items.length);
    const changes = [items, items.with(at, create()), items.toSpliced(at, 1), [...items, create()]];
    items = changes[random.below(4)] ?? items;
    expect(atOnce(order.sort(items, offset))).toEqual(items.toSorted(byName).slice(offset));
    expect(step.done === true ? step.value : atOnce(unfinished)).toEqual(earlier.toSorted(byName));
  }
});

test("the same names are sorted once, even if their items were replaced", () => {
  const order = new NameOrder();
  atOnce(order.sort([{ name: "b" }, { name: "a" }], 0));
  using sort = spyOn(Array.prototype, "toSorted");
  const items = [{ name: "b" }, { name: "a" }];
  expect(atOnce(order.sort(items, 1))[0]).toBe(items[0] as { name: string });
  expect(sort).not.toHaveBeenCalled();
});
