import { expect, test } from "bun:test";
import { allowedMillisLeft } from "../../../../src/auth/jwt/jwt-identity.ts";

const hour = 3600;
const at = (text: string): number => Date.parse(text);

test.each([
  ["within", [{ start: 8 * hour, end: 18 * hour }], "UTC", "2026-01-05T17:30:00Z", 1800],
  ["before", [{ start: 8 * hour, end: 18 * hour }], "UTC", "2026-01-05T07:59:59Z", 0],
  ["at its end", [{ start: 8 * hour, end: 18 * hour }], "UTC", "2026-01-05T18:00:00Z", 0],
  [
    "over midnight, before",
    [{ start: 22 * hour, end: 6 * hour }],
    "UTC",
    "2026-01-05T23:00:00Z",
    7 * hour,
  ],
  [
    "over midnight, after",
    [{ start: 22 * hour, end: 6 * hour }],
    "UTC",
    "2026-01-05T05:00:00Z",
    hour,
  ],
  [
    "over midnight, outside",
    [{ start: 22 * hour, end: 6 * hour }],
    "UTC",
    "2026-01-05T12:00:00Z",
    0,
  ],
  [
    "elsewhere",
    [{ start: 8 * hour, end: 18 * hour }],
    "Asia/Tokyo",
    "2026-01-05T00:00:00Z",
    9 * hour,
  ],
  ["nowhere", [{ start: 0, end: 23 * hour }], "No/Where", "2026-01-05T12:00:00Z", 0],
  [
    "in the longer of two",
    [
      { start: 0, end: 13 * hour },
      { start: 0, end: 14 * hour },
    ],
    "UTC",
    "2026-01-05T12:00:00Z",
    2 * hour,
  ],
] as const)("the remaining connection time is computed: %s", (_, times, zone, now, seconds) => {
  expect(allowedMillisLeft(times, zone, at(now))).toBe(seconds * 1000);
});

test("without time ranges a user may stay connected indefinitely", () => {
  expect(allowedMillisLeft([], "", 0)).toBe(Number.POSITIVE_INFINITY);
});

test('the time zone "Local" is that of the server', () => {
  const now = at("2026-01-05T12:00:00Z");
  const halves = [
    { start: 0, end: 12 * hour },
    { start: 12 * hour, end: 0 },
  ];
  expect(allowedMillisLeft(halves, "Local", now)).toBeGreaterThan(0);
  expect(allowedMillisLeft(halves, "Local", now)).toBe(allowedMillisLeft(halves, "", now));
});
