import { expect, test } from "bun:test";
import { atOnce } from "../../../src/base/gradual.ts";
import { sorted, sortedTexts } from "../../../src/base/gradual-sort.ts";
import { compareText } from "../../../src/base/text.ts";

test.each([0, 1, 500, 501, 12_000])(
  "%d items are sorted incrementally with the same result as a plain sort",
  (count) => {
    let compared = 0;
    const items = Array.from({ length: count }, (_, place) => ({
      key: (place * 7919) % 53,
      place,
    }));
    const compare = (one: { readonly key: number }, other: { readonly key: number }): number => {
      compared += 1;
      return one.key - other.key;
    };
    const sorting = sorted(items, compare);
    let longest = 0;
    let part = sorting.next();
    while (part.done !== true) {
      longest = Math.max(longest, compared);
      compared = 0;
      part = sorting.next();
    }
    expect(part.value).toEqual(items.toSorted((one, other) => one.key - other.key));
    expect(longest).toBeLessThan(8000);
  },
);

test("texts are sorted by their bytes, whatever their number", () => {
  for (const count of [10, 3000]) {
    for (const prefixes of [
      ["b", "B", "a"],
      ["😀", "\uffee", "a"],
    ]) {
      const texts = Array.from({ length: count }, (_, at) => `${prefixes[at % 3]}${at}`);
      expect(atOnce(sortedTexts(texts))).toEqual(texts.toSorted(compareText));
    }
  }
});
