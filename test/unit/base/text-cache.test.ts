import { expect, test } from "bun:test";
import { TextCache } from "../../../src/base/text-cache.ts";

function bytes(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text, "latin1"));
}

test("the string matches the bytes at any offset", () => {
  const cache = new TextCache();
  expect(cache.at(bytes("--orders.new--"), 2, 10)).toBe("orders.new");
  expect(cache.at(bytes("orders.new"), 0, 10)).toBe("orders.new");
  expect(cache.at(bytes("orders.new"), 0, 0)).toBe("");
});

test("bytes that are not UTF-8 become one character each", () => {
  const cache = new TextCache();
  expect(cache.at(bytes("a\u00ff\u0080b"), 0, 4)).toBe("a\udcff\udc80b");
  expect(cache.at(bytes("a\u00ff\u0080b"), 0, 4)).toBe("a\udcff\udc80b");
});

test("strings that collide in the cache are not confused", () => {
  const cache = new TextCache();
  const texts = Array.from({ length: 20_000 }, (_, index) => `s.${index}.${index * 7919}`);
  for (const round of [1, 2]) {
    for (const text of texts) {
      expect([round, cache.at(bytes(text), 0, text.length)]).toEqual([round, text]);
    }
  }
});

test("a string that is too long to be cached is returned in full", () => {
  const text = "long.".repeat(100);
  const cache = new TextCache();
  expect(cache.at(bytes(text), 0, text.length)).toBe(text);
  expect(cache.at(bytes(text), 0, text.length)).toBe(text);
});
