// Compares the count of empty sectors, which the journal stores in each batch, with a plain count.

import { expect, test } from "bun:test";
import fc from "fast-check";
import { countEmptySectors } from "../../../src/replication/journal/batch-layout.ts";
import { sectorBytes } from "../../../src/storage/log/torn.ts";

test("a sector is empty unless one of its bytes is set, however the batch is split and aligned", () => {
  const length = 4000;
  const offset = fc.nat(length - 1);
  fc.assert(
    fc.property(fc.array(offset), offset, offset, (set, split, origin) => {
      const bytes = new Uint8Array(length);
      for (const at of set) {
        bytes[at] = 1 << (at % 8);
      }
      const sectorOf = (at: number): number => Math.floor((origin + at) / sectorBytes);
      const empty = sectorOf(length - 1) - sectorOf(0) + 1 - new Set(set.map(sectorOf)).size;
      const parts = [bytes.subarray(0, split), bytes.subarray(split)];
      expect(countEmptySectors(parts, origin)).toBe(empty);
    }),
    { numRuns: 2000 },
  );
});
