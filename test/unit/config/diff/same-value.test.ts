import { describe, expect, test } from "bun:test";
import { sameValue } from "../../../../src/config/diff/same-value.ts";

describe("plain data says the same", () => {
  test("however its keys are ordered, but not its lists", () => {
    expect(sameValue({ a: 1, b: [{ c: null }] }, { b: [{ c: null }], a: 1 })).toBeTrue();
    expect(sameValue([1, 2], [2, 1])).toBeFalse();
  });

  test("only with the same keys, be a value undefined or the key one of all objects", () => {
    expect(sameValue({ a: undefined }, { b: undefined })).toBeFalse();
    expect(sameValue({ a: 1 }, { a: 1, b: 1 })).toBeFalse();
    expect(sameValue({ constructor: Object }, { a: 1 })).toBeFalse();
  });

  test("only when it is of one kind", () => {
    expect(sameValue([], {})).toBeFalse();
    expect(sameValue(null, {})).toBeFalse();
    expect(sameValue("1", 1)).toBeFalse();
  });
});
