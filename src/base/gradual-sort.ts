// Sorts a large array incrementally with a merge sort that yields between batches.

import type { Gradual } from "./gradual.ts";
import { compareText, isAscii } from "./text.ts";

/** Sorting this many items takes less than a millisecond. */
const sortBatchSize = 500;
/** The same for texts, if no comparison has to call a function. */
const maxTextsAtOnce = 2000;

/** Like `sorted` with `compareText`. */
export function* sortedTexts(texts: readonly string[]): Gradual<string[]> {
  const isNative = texts.length <= maxTextsAtOnce && isAscii(texts.join(""));
  return isNative ? texts.toSorted() : yield* sorted(texts, compareText);
}

/** Returns a new sorted array, like toSorted(). */
export function* sorted<Item>(
  items: readonly Item[],
  compare: (one: Item, other: Item) => number,
): Gradual<Item[]> {
  if (items.length <= sortBatchSize) {
    return items.toSorted(compare);
  }
  let runs: Item[][] = [];
  for (let start = 0; start < items.length; start += sortBatchSize) {
    runs.push(items.slice(start, start + sortBatchSize).sort(compare));
    yield;
  }
  while (runs.length > 1) {
    const merged: Item[][] = [];
    for (let at = 0; at < runs.length; at += 2) {
      merged.push(yield* merge(runs[at] ?? [], runs[at + 1] ?? [], compare));
    }
    runs = merged;
  }
  return runs[0] ?? [];
}

/** The merge is stable: among equal items, those of the first run come first. */
function* merge<Item>(
  first: readonly Item[],
  second: readonly Item[],
  compare: (one: Item, other: Item) => number,
): Gradual<Item[]> {
  const merged: Item[] = [];
  let taken = 0;
  for (const item of second) {
    for (let next = first[taken]; next !== undefined; next = first[taken]) {
      if (compare(next, item) > 0) {
        break;
      }
      merged.push(next);
      taken++;
    }
    merged.push(item);
    if (merged.length % 64 === 0) {
      yield;
    }
  }
  return merged.concat(first.slice(taken));
}
