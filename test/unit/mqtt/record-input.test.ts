// Tests the reader of MessagePack records against the library that writes them.

import { expect, test } from "bun:test";
import { decode as decodeAll, encode } from "@msgpack/msgpack";
import * as fc from "fast-check";
import {
  appended,
  count,
  decode,
  listOf,
  record,
  unicode,
} from "../../../src/mqtt/store/record-codec.ts";
import { RecordInput } from "../../../src/mqtt/store/record-input.ts";
import { anyText } from "../../support/any-text.ts";

/** Each side of the lengths at which MessagePack changes the format. */
const length = fc.constantFrom(0, 15, 16, 31, 32, 255, 256, 65_535, 65_536);
const { value } = fc.letrec<{ value: unknown }>((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    fc.constantFrom(null, true, false),
    fc.integer({ min: -300, max: 300 }),
    fc.integer({ min: -70_000, max: 70_000 }),
    fc.integer(),
    fc.maxSafeInteger(),
    fc.double(),
    anyText,
    length.map((size) => "x".repeat(size)),
    length.map((size) => new Uint8Array(size).fill(size)),
    length.map((size) => new Array(size).fill(1)),
    fc.array(tie("value"), { maxLength: 5 }),
  ),
}));

function readLike(model: unknown, input: RecordInput): unknown {
  if (Array.isArray(model)) {
    const outer = input.enter();
    const items = model.map((one) => readLike(one, input));
    expect(input.hasValue).toBe(false);
    input.leave(outer);
    return items;
  }
  if (typeof model === "string") {
    return input.string();
  }
  return model instanceof Uint8Array ? input.binary() : input.scalar();
}

test("every value is read as the library reads it", async () => {
  await fc.assert(
    fc.property(value, fc.boolean(), (one, forceFloat32) => {
      const stored = encode(one, { forceFloat32 });
      const input = new RecordInput(stored);
      expect(readLike(one, input)).toEqual(decodeAll(stored));
      expect(input.isAtEnd).toBe(true);
    }),
    { numRuns: 300 },
  );
});

const item = record({ number: count, name: appended(unicode) });

test("the fields that a later release has appended are skipped", async () => {
  await fc.assert(
    fc.property(fc.array(value, { maxLength: 4 }), fc.boolean(), (unknown, forceFloat32) => {
      const stored = encode([[1, "a", ...unknown], [2], [3, null]], { forceFloat32 });
      expect(decode(listOf(item), stored)).toEqual([
        { number: 1, name: "a" },
        { number: 2, name: undefined },
        { number: 3, name: undefined },
      ]);
    }),
    { numRuns: 300 },
  );
});

test("a record is rejected if it is truncated, has further bytes, or lacks a field", () => {
  const stored = encode([
    [70_000, "küche", [new Uint8Array(3), 1.5]],
    [2 ** 40, "hall"],
  ]);
  expect(decode(listOf(item), stored)).toHaveLength(2);
  for (let end = 0; end < stored.length; end++) {
    expect(decode(listOf(item), stored.subarray(0, end))).toBeNull();
  }
  expect(decode(listOf(item), Uint8Array.of(...stored, 0))).toBeNull();
  for (const wrong of [
    [[], 1],
    [["1"]],
    [[-1]],
    [[0.5]],
    [[2 ** 53]],
    [[[1]]],
    [[1, 2]],
    [1],
    [[1, "a", { b: 1 }]],
  ]) {
    expect(decode(listOf(item), encode(wrong))).toBeNull();
  }
  // The array claims four billion items.
  expect(decode(item, Uint8Array.of(0xdd, 0xff, 0xff, 0xff, 0xff, 1, 0xc0))).toBeNull();
});
