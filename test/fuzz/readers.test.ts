// Runs every input fuzzer with one seed. test/fuzz/readers/long.ts runs more seeds.

import { expect, test } from "bun:test";
import { seeds } from "../support/seeds.ts";
import { fuzz, readers } from "./readers/readers.ts";

for (const reader of readers) {
  test(`damaged input causes no exception: ${reader.name}`, async () => {
    for (const seed of seeds(1)) {
      expect(await fuzz(reader, seed)).toBeGreaterThan(10);
    }
  }, 120_000);
}
