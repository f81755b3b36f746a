// Runs every input fuzzer with one seed. test/fuzz/readers/long.ts runs more seeds.

import { expect, test } from "bun:test";
import { fuzz, readers } from "./readers/readers.ts";

const seed = Number(process.env["FUZZ_SEED"] ?? 1);

for (const reader of readers) {
  test(`damaged input causes no exception: ${reader.name}`, async () => {
    expect(await fuzz(reader, seed)).toBeGreaterThan(10);
  }, 120_000);
}
