import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { writeArchiveHead } from "../../../src/formats/archive-head.ts";
import { VarintWriter } from "../../../src/formats/varint-writer.ts";
import { toZigzag, writeVarint } from "../../../src/formats/wide-varint.ts";

test("a head that is encoded from numbers equals its 64-bit varints", async () => {
  const micros = fc.oneof(
    fc.maxSafeInteger(),
    fc.nat(40_000),
    fc.constantFrom(0, 16_383, 16_384, 2 ** 53 - 1, 2 ** 53 + 2),
  );
  await fc.assert(
    fc.property(micros, fc.nat(999), fc.maxSafeNat(), (timeMicros, restNanos, sequence) => {
      const timeNanos = BigInt(timeMicros) * 1000n + BigInt(restNanos);
      const out = new VarintWriter();
      writeArchiveHead(out, 3, {
        timeMicros,
        restNanos,
        timeNanos,
        sequence,
        headerLength: 0,
        bodyLength: 300,
      });
      const expected: number[] = [];
      for (const value of [3n, toZigzag(timeNanos), BigInt(sequence), 0n, 300n]) {
        writeVarint(expected, value);
      }
      expect([...out.bytes]).toEqual(expected);
    }),
    { seed: 1, numRuns: 1000 },
  );
});
