import { describe, expect, test } from "bun:test";
import { sameValue } from "../../../../src/config/diff/same-value.ts";

describe("plain data is equal", () => {
  test("regardless of key order, but not of list order", () => {
    expect(sameValue({ a: 1, b: [{ c: null }] }, { b: [{ c: null }], a: 1 })).toBeTrue();
    expect(sameValue([1, 2], [2, 1])).toBeFalse();
  });

  test("only with the same keys, even for undefined values and Object.prototype names", () => {
    expect(sameValue({ a: undefined }, { b: undefined })).toBeFalse();
    expect(sameValue({ a: 1 }, { a: 1, b: 1 })).toBeFalse();
    expect(sameValue({ constructor: Object }, { a: 1 })).toBeFalse();
  });

  test("only if it has the same type", () => {
    expect(sameValue([], {})).toBeFalse();
    expect(sameValue(null, {})).toBeFalse();
    expect(sameValue("1", 1)).toBeFalse();
  });
});

describe("the same value", () => {
  test("does not depend on the order of keys, but on that of lists", () => {
    expect(sameValue({ a: 1, b: [1, 2] }, { b: [1, 2], a: 1 })).toBe(true);
    expect(sameValue([1, 2], [2, 1])).toBe(false);
    expect(sameValue({ a: 1 }, { a: 1, b: undefined })).toBe(false);
    expect(sameValue([], {})).toBe(false);
    expect(sameValue(null, {})).toBe(false);
  });
});
