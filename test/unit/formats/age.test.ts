import { expect, test } from "bun:test";
import { parseAgeMillis, parseTimeMillis } from "../../../src/formats/age.ts";

const hour = 3_600_000;
const day: number = 24 * hour;

test.each([
  ["0", 0],
  ["1m", 60_000],
  ["+2h", 2 * hour],
  ["1.5h", 1.5 * hour],
  ["14d", 14 * day],
  ["999999d", 999_999 * day],
  ["4w", 28 * day],
  ["1d12h", 36 * hour],
  ["1w 1.5d", 8.5 * day],
  ["", null],
  ["14", null],
  ["-1h", null],
  ["1d-1h", null],
  ["1h1d", null],
  ["1y", null],
])("the age %p is %p ms", (text, millis) => {
  expect(parseAgeMillis(text)).toBe(millis);
});

test("a time is written with its zone, or as an age", () => {
  expect(parseTimeMillis("1970-01-02T01:00:00+01:00", 0)).toBe(day);
  expect(parseTimeMillis("1w", 10 * day)).toBe(3 * day);
  expect(parseTimeMillis("1970-01-02T01:00:00", 0)).toBeNull();
});
