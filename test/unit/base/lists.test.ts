import { expect, test } from "bun:test";
import { bytesAsLatin1, textOfLatin1 } from "../../../src/base/latin1-text.ts";
import { maxOf, minOf, pushAll } from "../../../src/base/lists.ts";
import { textOfBytes } from "../../../src/base/text.ts";

test("lists may be longer than the arguments of a call", () => {
  const list: number[] = [];
  pushAll(list, new Int32Array(1_000_000).keys());
  expect([list.length, minOf(list), maxOf(list)]).toEqual([1_000_000, 0, 999_999]);
  expect([minOf([]), maxOf([], 0)]).toEqual([Number.POSITIVE_INFINITY, 0]);
});

test("byte text beyond ASCII may be longer than the arguments of a call", () => {
  const text = "€".repeat(400_000);
  const bytes = new TextEncoder().encode(text);
  expect(textOfLatin1(bytesAsLatin1(text)) === text).toBe(true);
  expect(textOfBytes(bytes) === text).toBe(true);
});
