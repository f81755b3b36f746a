// Compares both builds of the checksum module with the plain twin and with Bun's xxHash.

import { describe, expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { basename, join } from "node:path";
import * as fc from "fast-check";
import { Checksum } from "../../../src/wasm/checksum.ts";
import {
  plainCheckRecords,
  plainChecksum,
  plainSealRecords,
} from "../../reference/plain-checksum.ts";
import { debugModules } from "../../support/debug-modules.ts";

for (const path of [
  join(import.meta.dir, "../../../wasm/checksum.wasm"),
  join(import.meta.dir, "../../../wasm/checksum.scalar.wasm"),
  join(debugModules, "checksum.debug.wasm"),
]) {
  const checksum = new Checksum(new WebAssembly.Module(readFileSync(path)));

  describe(`the checksum (${basename(path)})`, () => {
    test("of empty input and of known strings matches the published values", () => {
      expect(checksum.of(new Uint8Array(0))).toBe(0xef46db3751d8e999n);
      expect(checksum.of(new TextEncoder().encode("a"))).toBe(0xd24ec4f1a98c6e5bn);
      expect(checksum.of(new TextEncoder().encode("abc"))).toBe(0x44bc2cf5ad770999n);
    });

    test("of any bytes matches the twin's", async () => {
      await fc.assert(
        fc.property(fc.uint8Array({ maxLength: 300 }), (bytes) => {
          expect(checksum.of(bytes)).toBe(plainChecksum(bytes));
        }),
        { numRuns: 500 },
      );
    });

    test("of bytes longer than its window is that of the whole", () => {
      const window = 1024 * 1024;
      for (const length of [window - 1, window, window + 1, 3 * window, 3 * window + 37]) {
        const bytes = Uint8Array.from({ length }, (_, index) => (index * 31 + (index >> 9)) & 255);
        expect(checksum.of(bytes)).toBe(Bun.hash.xxHash64(bytes));
      }
    });

    test("matches Bun's, which seals long journal entries, at every alignment and remainder", () => {
      const bytes = Uint8Array.from({ length: 20_000 }, (_, index) => index * 31 + (index >> 9));
      for (let start = 0; start < 8; start++) {
        for (let length = 16_384; length < 16_384 + 64; length++) {
          const range = bytes.subarray(start, start + length);
          expect(checksum.of(range)).toBe(Bun.hash.xxHash64(range));
        }
      }
    });

    test("changes with every single bit", () => {
      const bytes = Uint8Array.from({ length: 100 }, (_, index) => index);
      const sums = new Set([checksum.of(bytes)]);
      for (let bit = 0; bit < bytes.length * 8; bit++) {
        const flipped = bytes.slice();
        flipped[bit >> 3] = (flipped[bit >> 3] ?? 0) ^ (1 << (bit & 7));
        sums.add(checksum.of(flipped));
      }
      expect(sums.size).toBe(801);
    });

    const runs = fc.array(fc.uint8Array({ maxLength: 90 }), { maxLength: 12 }).map(runOf);
    const salts = fc.bigInt({ min: 0n, max: 2n ** 64n - 1n });

    test("of a run of records matches the twin's, record by record", async () => {
      await fc.assert(
        fc.property(runs, salts, fc.nat(20), (run, salt, before) => {
          const mine = new Uint8Array(before + run.length + 3).fill(7);
          mine.set(run, before);
          checksum.sealRecords(mine, before, before + run.length, salt);
          const twins = run.slice();
          plainSealRecords(twins, salt);
          expect(mine.slice(before, before + run.length)).toEqual(twins);
          expect([...mine.slice(before + run.length)]).toEqual([7, 7, 7]);
          expect(checksum.checkRecords(mine, before, before + run.length, salt)).toBe(run.length);
        }),
      );
    });

    test("of bytes in its own memory equals that of the same bytes elsewhere", async () => {
      await fc.assert(
        fc.property(runs, salts, fc.nat(20), (run, salt, before) => {
          const inside = checksum.room.subarray(4096, 4096 + before + run.length + 3).fill(7);
          inside.set(run, before);
          expect(checksum.of(inside)).toBe(plainChecksum(inside));
          checksum.sealRecords(inside, before, before + run.length, salt);
          const twins = run.slice();
          plainSealRecords(twins, salt);
          expect(inside.slice(before, before + run.length)).toEqual(twins);
          expect([...inside.slice(before + run.length)]).toEqual([7, 7, 7]);
          expect(checksum.checkRecords(inside, before, before + run.length, salt)).toBe(run.length);
          if (run.length > 0) {
            inside[before] = (inside[before] ?? 0) ^ 1;
            expect(checksum.checkRecords(inside, before, before + run.length, salt)).toBe(0);
          }
        }),
      );
    });

    test("covers any length in its own memory, and one window at a time elsewhere", () => {
      const { room } = checksum;
      expect(checksum.reachIn(room)).toBe(Number.POSITIVE_INFINITY);
      expect(checksum.reachIn(new Uint8Array(1))).toBe(1024 * 1024);
      const long = room.subarray(room.length - 3_000_001);
      expect(checksum.of(long)).toBe(Bun.hash.xxHash64(long.slice()));
    });

    test("of a corrupted run is valid up to the damaged record, as in the twin", async () => {
      await fc.assert(
        fc.property(
          runs,
          salts,
          fc.nat(),
          fc.integer({ min: 1, max: 255 }),
          (run, salt, at, by) => {
            checksum.sealRecords(run, 0, run.length, salt);
            const place = run.length === 0 ? 0 : at % run.length;
            run[place] = (run[place] ?? 0) ^ by;
            const good = checksum.checkRecords(run, 0, run.length, salt);
            expect(good).toBe(plainCheckRecords(run, salt));
            expect(good).toBeLessThanOrEqual(place);
          },
        ),
      );
    });
  });
}

/** Records whose checksums are still to be written. */
function runOf(bodies: readonly Uint8Array[]): Uint8Array {
  const total = bodies.reduce((sum, body) => sum + body.length + 12, 0);
  const bytes = new Uint8Array(total);
  const view = new DataView(bytes.buffer);
  let place = 0;
  for (const body of bodies) {
    view.setUint32(place, body.length + 12, true);
    bytes.set(body, place + 4);
    place += body.length + 12;
  }
  return bytes;
}
