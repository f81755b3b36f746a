import { expect, spyOn, test } from "bun:test";
import { required } from "../../../../../src/base/assert.ts";
import { goTime, parseGoTime } from "../../../../../src/formats/go-time.ts";
import { nextCronSecond, parseCron } from "../../../../../src/jetstream/stream/schedule/cron.ts";
import { ScheduleZone } from "../../../../../src/jetstream/stream/schedule/schedule-zone.ts";

function next(expression: string, after: string, zoneName = "UTC"): string | null {
  const cron = parseCron(expression);
  const zone = ScheduleZone.named(zoneName);
  if (cron === null || zone === null) {
    throw new Error(`${expression} in ${zoneName} was refused`);
  }
  const second = nextCronSecond(cron, Number((parseGoTime(after) ?? 0n) / 1_000_000_000n), zone);
  return second === null ? null : goTime(BigInt(second) * 1_000_000_000n);
}

test.each([
  ["* * * * * *", "2024-04-25T10:00:00Z", "2024-04-25T10:00:01Z"],
  ["0 * * * * *", "2024-04-25T10:00:00Z", "2024-04-25T10:01:00Z"],
  ["*/15 * * * * *", "2024-04-25T10:00:50Z", "2024-04-25T10:01:00Z"],
  ["5/20 * * * * *", "2024-04-25T10:00:05Z", "2024-04-25T10:00:25Z"],
  ["0 30 9-17 * * mon-fri", "2024-04-26T17:30:00Z", "2024-04-29T09:30:00Z"],
  ["0 0 0 29 2 ?", "2024-03-01T00:00:00Z", "2028-02-29T00:00:00Z"],
  ["0 0 0 31 * *", "2024-04-01T00:00:00Z", "2024-05-31T00:00:00Z"],
  ["59 59 23 31 12 *", "2024-12-31T23:59:59Z", "2025-12-31T23:59:59Z"],
  ["0 0 12 1,15 JAN,Jul *", "2024-01-15T12:00:00Z", "2024-07-01T12:00:00Z"],
])("the next firing of %s after %s is %s", (expression, after, expected) => {
  expect(next(expression, after)).toBe(expected);
});

test("if both day of month and weekday are set, either one matches", () => {
  expect(next("0 0 0 13 * fri", "2024-04-25T00:00:00Z")).toBe("2024-04-26T00:00:00Z");
  expect(next("0 0 0 13 * fri", "2024-05-10T00:00:00Z")).toBe("2024-05-13T00:00:00Z");
});

test("a star with a step counts as a restricted field", () => {
  expect(next("0 0 0 */30 * fri", "2024-04-25T00:00:00Z")).toBe("2024-04-26T00:00:00Z");
  expect(next("0 0 0 */1 * fri", "2024-04-26T00:00:00Z")).toBe("2024-05-03T00:00:00Z");
});

test("shorthands are equivalent to their expressions", () => {
  const after = "2024-04-25T10:20:30Z";
  expect(next("@yearly", after)).toBe("2025-01-01T00:00:00Z");
  expect(next("@annually", after)).toBe("2025-01-01T00:00:00Z");
  expect(next("@monthly", after)).toBe("2024-05-01T00:00:00Z");
  expect(next("@weekly", after)).toBe("2024-04-28T00:00:00Z");
  expect(next("@daily", after)).toBe("2024-04-26T00:00:00Z");
  expect(next("@midnight", after)).toBe("2024-04-26T00:00:00Z");
  expect(next("@hourly", after)).toBe("2024-04-25T11:00:00Z");
});

test("hours are interpreted in the time zone", () => {
  expect(next("0 0 9 * * *", "2024-07-01T00:00:00Z", "Europe/Amsterdam")).toBe(
    "2024-07-01T07:00:00Z",
  );
  expect(next("0 0 9 * * *", "2024-12-01T00:00:00Z", "Europe/Amsterdam")).toBe(
    "2024-12-01T08:00:00Z",
  );
  expect(next("0 0 0 * * mon", "2024-07-06T00:00:00Z", "Asia/Kolkata")).toBe(
    "2024-07-07T18:30:00Z",
  );
});

test("an hour skipped by daylight saving time does not fire on that day", () => {
  expect(next("0 30 2 * * *", "2024-03-30T12:00:00Z", "Europe/Amsterdam")).toBe(
    "2024-04-01T00:30:00Z",
  );
});

test("an hour repeated by daylight saving time fires twice", () => {
  const first = next("0 30 2 * * *", "2024-10-26T12:00:00Z", "Europe/Amsterdam");
  expect(first).toBe("2024-10-27T00:30:00Z");
  expect(next("0 30 2 * * *", first ?? "", "Europe/Amsterdam")).toBe("2024-10-27T01:30:00Z");
  expect(next("0 30 2 * * *", "2024-10-27T01:30:00Z", "Europe/Amsterdam")).toBe(
    "2024-10-28T01:30:00Z",
  );
});

test("a day whose midnight is skipped by daylight saving time still fires", () => {
  expect(next("0 30 1 8 9 *", "2024-09-01T00:00:00Z", "America/Santiago")).toBe(
    "2024-09-08T04:30:00Z",
  );
});

test("an expression with no match within five years returns null", () => {
  expect(next("0 0 0 30 2 *", "2024-01-01T00:00:00Z")).toBeNull();
  expect(next(", * * * * *", "2024-01-01T00:00:00Z")).toBeNull();
});

test.each([
  "",
  "* * * * *",
  "* * * * * * *",
  "60 * * * * *",
  "* * 24 * * *",
  "* * * 0 * *",
  "* * * * 13 *",
  "* * * * * 7",
  "5-1 * * * * *",
  "1-2-3 * * * * *",
  "*/0 * * * * *",
  "1/2/3 * * * * *",
  "a * * * * *",
  "-1 * * * * *",
  "@every",
  "@sometimes",
  "constructor",
  "__proto__",
])("%p is not a valid expression", (expression) => {
  expect(parseCron(expression)).toBeNull();
});

test("Local is the server's time zone, and posix/ and right/ repeat the others", () => {
  expect(ScheduleZone.named("Local")?.localTime(1e9).hour).toBe(new Date(1e12).getHours());
  for (const name of ["posix/Asia/Tokyo", "right/Asia/Tokyo"]) {
    expect(ScheduleZone.named(name)?.offsetAt(1e9)).toBe(9 * 3600);
  }
});

test("time zones are accepted only by their canonical names", () => {
  for (const name of ["local", "posix/", "Nope/Zone", "europe/amsterdam", "+01:00", "", "../etc"]) {
    expect(ScheduleZone.named(name)).toBeNull();
  }
  for (const name of ["US/Eastern", "Asia/Calcutta", "Etc/GMT+5", "GMT"]) {
    expect(ScheduleZone.named(name)).not.toBeNull();
  }
});

test("wall-clock fields in UTC agree with the calendar", () => {
  for (const text of ["1970-01-01T00:00:00Z", "2000-02-29T23:59:59Z", "2099-12-31T12:34:56Z"]) {
    const instant = Number((parseGoTime(text) ?? 0n) / 1_000_000_000n);
    const { year, month, day, hour, minute, second } = ScheduleZone.utc.localTime(instant);
    const shown = [year, month, day, hour, minute, second].map(String);
    expect(shown).toEqual((text.match(/\d+/g) ?? []).map((part) => String(Number(part))));
  }
});

test.each(["Europe/Amsterdam", "Australia/Lord_Howe", "America/Santiago", "Asia/Kolkata"])(
  "the offsets of %s agree with the engine's around each transition, in any order",
  (name) => {
    const zone = required(ScheduleZone.named(name), name);
    const instants = [0, 4e9];
    let change = zone.localTime(1.5e9).getTimeZoneTransition("next");
    for (; change !== null && change.year < 2045; change = change.getTimeZoneTransition("next")) {
      const at = change.epochMilliseconds / 1000;
      instants.push(at, at - 1, at + 1);
    }
    for (const instant of [...instants, ...instants.toReversed()]) {
      expect(zone.offsetAt(instant)).toBe(zone.localTime(instant).offsetNanoseconds / 1e9);
    }
  },
);

test("once a zone's offsets are known, finding a firing time does not ask the engine", () => {
  const find = (): string | null => next("59 59 23 1 1 *", "2024-04-25T10:00:00Z", "Europe/Paris");
  find();
  using asked = spyOn(ScheduleZone.prototype, "localTime");
  expect(find()).toBe("2025-01-01T22:59:59Z");
  expect(asked).not.toHaveBeenCalled();
});
