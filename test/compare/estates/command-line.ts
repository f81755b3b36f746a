// Reads the seeds and prints the results of the estate scripts.

import assert from "node:assert/strict";

export function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Each argument is a seed or FIRST-LAST. */
export function chosenSeeds(ranges: readonly string[]): readonly number[] {
  return (ranges.length > 0 ? ranges : ["1-100"]).flatMap((range) => {
    const [first = 0, last = first] = range.split("-").map(Number);
    assert.ok(first <= last, `${range} is neither a seed nor a range`);
    return Array.from({ length: last - first + 1 }, (_, index) => first + index);
  });
}
