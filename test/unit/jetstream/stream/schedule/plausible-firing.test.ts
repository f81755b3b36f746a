import { expect, test } from "bun:test";
import {
  parseSchedule,
  plausibleFiring,
} from "../../../../../src/jetstream/stream/schedule/schedule-spec.ts";

const nanosOf = (time: string): bigint => BigInt(Date.parse(`2030-01-${time}:00Z`)) * 1_000_000n;

test.each([
  ["@every 1h", "01T12:30", "01T12:00", "01T12:30"],
  ["@every 1h", "02T12:30", "01T12:00", "01T13:00"],
  ["@daily", "03T00:00", "01T12:00", "02T00:00"],
  ["@daily", "03T00:00", "01T23:58", "03T00:00"],
  ["@hourly", "02T13:00", "01T12:10", "01T13:00"],
  ["@at 2030-01-09T00:00:00Z", "09T00:00", "01T12:00", "09T00:00"],
])("%s, due at %s when the clock shows %s, fires at %s", (text, due, now, wanted) => {
  const spec = parseSchedule(text, null);
  expect(spec && plausibleFiring(spec, nanosOf(due), nanosOf(now))).toBe(nanosOf(wanted));
});
