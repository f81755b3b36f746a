import { expect, test } from "bun:test";
import { goJson, omitEmpty, sortedMap } from "../../../src/formats/go-json.ts";

test("angle brackets, ampersands and line separators are escaped", () => {
  expect(goJson({ subject: "a.> <&\u2028" })).toBe('{"subject":"a.\\u003e \\u003c\\u0026\\u2028"}');
});

test("empty lists and maps stay on one line when indented", () => {
  expect(goJson({ a: [], b: {}, c: [1] }, "  ")).toBe(
    '{\n  "a": [],\n  "b": {},\n  "c": [\n    1\n  ]\n}',
  );
});

test("undefined members are left out and null ones stay", () => {
  expect(goJson({ a: undefined, b: null })).toBe('{"b":null}');
});

test("empty values are omitted", () => {
  for (const empty of ["", 0, false, null, undefined, [], {}]) {
    expect(omitEmpty(empty)).toBeUndefined();
  }
  expect(omitEmpty("x")).toBe("x");
  expect(omitEmpty([0])).toEqual([0]);
  expect(omitEmpty({ a: 0 })).toEqual({ a: 0 });
});

test("maps are sorted by key", () => {
  expect(Object.keys(sortedMap({ zone: "1", rack: "2", Area: "3" }))).toEqual([
    "Area",
    "rack",
    "zone",
  ]);
});

test("a large double keeps all its digits, also beside exact integers and strings of digits", () => {
  const exact = JSON.rawJSON("18446744073709551615");
  expect(goJson([exact, "12345678901234567891", 2 ** 53 - 1])).toBe(
    '[18446744073709551615,"12345678901234567891",9007199254740991]',
  );
  for (let power = 53; power < 63; power++) {
    const large = 2 ** power + 2 ** (power - 52);
    expect(goJson([exact, -large])).toBe(`[18446744073709551615,-${BigInt(large)}]`);
  }
  expect(goJson([2 ** 64, 1e30])).toBe("[9223372036854775807,9223372036854775807]");
});
