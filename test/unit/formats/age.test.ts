import { expect, test } from "bun:test";
import { minutesOrMonthsIn, parseAgeMillis, parseTimeMillis } from "../../../src/formats/age.ts";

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

test.each([
  ["3m", 3],
  ["+1.5 m", 1.5],
  ["3m12h", 3],
  ["3m0s", null],
  ["3ms", null],
  ["1h30m", null],
  ["14d", null],
])("the age %p could be %p months", (text, count) => {
  expect(minutesOrMonthsIn(text)).toBe(count);
});

function offsetInBerlin(millis: number): number {
  const time = Temporal.Instant.fromEpochMilliseconds(millis).toZonedDateTimeISO("Europe/Berlin");
  return time.offsetNanoseconds / 60e9;
}

test.each([
  ["1w", "1970-01-04T00:00:00Z"],
  ["2027-01-05T09:30:00Z", "2027-01-05T09:30:00Z"],
  // The forms of `date --iso-8601`, `date --rfc-3339` and `date +%FT%T%z`.
  ["2027-01-05", "2027-01-04T23:00:00Z"],
  ["2027-01-05T10+01:00", "2027-01-05T09:00:00Z"],
  ["2027-01-05T10:30+01:00", "2027-01-05T09:30:00Z"],
  ["2027-01-05T10:30:07,123456789+01:00", "2027-01-05T09:30:07.123Z"],
  ["2027-01-05 01:30:07-08:00", "2027-01-05T09:30:07Z"],
  ["2027-01-05 10:30:07.123456789+01:00", "2027-01-05T09:30:07.123Z"],
  ["2027-01-05T15:00:07+0530", "2027-01-05T09:30:07Z"],
  // The form of the log.
  ["2027/01/05 10:30:07.123456", "2027-01-05T09:30:07.123Z"],
  ["2027/07/05 10:30:07", "2027-07-05T08:30:07Z"],
  ["2027/03/28 01:59:59", "2027-03-28T00:59:59Z"],
  ["2027/03/28 02:30:00", "skipped"],
  ["2027/03/28 03:00:00", "2027-03-28T01:00:00Z"],
  ["2027/10/31 02:30:00", "repeated"],
  ["2027/10/31 03:00:00", "2027-10-31T02:00:00Z"],
  ["2027/02/30 10:30:00", "invalid"],
  ["2027-01-05T09:30:00", "invalid"],
  ["", "invalid"],
])("in Berlin, the time %p is %s", (text, expected) => {
  const time = parseTimeMillis(text, 10 * day, offsetInBerlin);
  expect(time.ok ? `${Temporal.Instant.fromEpochMilliseconds(time.value)}` : time.refusal).toBe(
    expected,
  );
});
