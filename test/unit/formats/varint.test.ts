import { expect, test } from "bun:test";
import { VarintReader } from "../../../src/formats/varint-reader.ts";
import { VarintWriter } from "../../../src/formats/varint-writer.ts";

test("numbers of every length round-trip, up to the largest", () => {
  const numbers = [0, 1, 127, 128, 16_383, 16_384, 2 ** 31 - 1, 2 ** 31, 2 ** 32, 2 ** 53 - 1];
  const writer = new VarintWriter();
  for (const value of numbers) {
    writer.number(value);
  }
  const reader = new VarintReader(writer.bytes);
  expect(numbers.map(() => reader.number())).toEqual(numbers);
  expect(reader.isAtEnd).toBe(true);
  expect(reader.isBroken).toBe(false);
});

test("after truncated input every number reads as 0", () => {
  const reader = new VarintReader(Uint8Array.of(9, 5, 5));
  reader.range();
  expect(reader.isBroken).toBe(true);
  expect(reader.number()).toBe(0);
});

test("every safe integer survives as a signed number", () => {
  const max = Number.MAX_SAFE_INTEGER;
  const values = [0, -1, 63, 64, -64, -65, 2 ** 52 + 1, -(2 ** 52) - 1, max, -max];
  const writer = new VarintWriter();
  for (const value of values) {
    writer.signed(value);
  }
  const reader = new VarintReader(writer.bytes);
  expect(values.map(() => reader.signed())).toEqual(values);
  expect([...writer.bytes.subarray(0, 8)]).toEqual([0, 1, 126, 128, 1, 127, 129, 1]);
});
