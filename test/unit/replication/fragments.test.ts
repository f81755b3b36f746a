import { expect, test } from "bun:test";
import { utf8Text } from "../../../src/base/bytes.ts";
import { utf8Bytes } from "../../../src/base/text.ts";
import { FragmentJoiner, FragmentQueue } from "../../../src/replication/fragments.ts";
import type { Fragment } from "../../../src/replication/frame.ts";

/** Each item goes to the lane that its first letter names. */
function fragmentsOf(items: readonly string[]): Fragment[] {
  const queue = new FragmentQueue(7, () => undefined);
  for (const item of items) {
    queue.add(item.charAt(0), utf8Bytes(item));
  }
  const fragments: Fragment[] = [];
  for (let next = queue.take(2); next !== null; next = queue.take(2)) {
    fragments.push(next);
  }
  return fragments;
}

function joined(fragments: readonly Fragment[]): string[] {
  const joiner = new FragmentJoiner();
  return fragments
    .map((fragment) => joiner.add(fragment))
    .filter((item) => item !== null)
    .map((item) => utf8Text(item));
}

test("a small item passes the large item of another lane, but not that of its own", () => {
  expect(joined(fragmentsOf(["a1234567", "a2", "b1"]))).toEqual(["b1", "a1234567", "a2"]);
});

test("all items arrive if more lanes wait than may be partly sent, and a small one still passes them", () => {
  const large = [..."abcdefghijklmnopqrst"].map((lane) => `${lane}12345`);
  expect(joined(fragmentsOf([...large, "z"]))).toEqual(["z", ...large]);
});

test.each([0, 1, 2])(
  "an item that lost its fragment %d is dropped, and the next one arrives",
  (at) => {
    expect(joined(fragmentsOf(["a12345", "a678"]).toSpliced(at, 1))).toEqual(["a678"]);
  },
);
