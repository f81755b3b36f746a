// Parses the ages and times that people write in definitions files and on the command line.

import { accepted, type Result, refused } from "../base/result.ts";
import { bigNanosPerMilli } from "../base/time-units.ts";
import { parseGoDuration } from "./go-time.ts";

const hoursPerDay = 24;
const daysPerWeek = 7;
const millisPerMinute = 60_000;
const millisPerDay = 86_400_000;
/** A timestamp of the server's log, or only a date. */
const localTimeForm = /^(?:\d{4}\/\d\d\/\d\d \d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?|\d{4}-\d\d-\d\d)$/;

/** Returns the minutes to add to UTC at an instant. */
export type ZoneOffset = (wallMillis: number) => number;

/**
 * An age is a Go duration that may begin with weeks and days, such as `4w` or `1d12h`. Spaces are
 * ignored. Returns null if the age is invalid or negative.
 */
export function parseAgeNanos(text: string): bigint | null {
  const nanos = parseGoDuration(
    text
      .replaceAll(" ", "")
      .replace(/^(?:(\d+)w)?(?:(\d+(?:\.\d+)?)d)?/, (all, weeks = 0, days = 0) =>
        all === "" ? "" : `${(Number(weeks) * daysPerWeek + Number(days)) * hoursPerDay}h`,
      ),
  );
  return nanos === null || nanos < 0n ? null : nanos;
}

/** Also accepts a number of days beyond the 292 years of a Go duration, such as `999999d`. */
export function parseAgeMillis(text: string): number | null {
  if (/^\d{1,6}d$/.test(text)) {
    return Number.parseInt(text, 10) * millisPerDay;
  }
  const nanos = parseAgeNanos(text);
  return nanos === null ? null : Number(nanos / bigNanosPerMilli);
}

/**
 * Returns the number of an age that begins with minutes and has no seconds, such as `3m` or
 * `3m12h`, and otherwise null. The retention options of restic and Borg read these as months.
 */
export function minutesOrMonthsIn(text: string): number | null {
  const [, count] = /^\+?([\d.]+)m[^s]*$/.exec(text.replaceAll(" ", "")) ?? [];
  return count === undefined ? null : Number(count);
}

/**
 * Accepts an ISO 8601 or RFC 3339 time with its zone, a timestamp of the log or a date as local
 * time, or an age that is counted back from `nowMillis`. A change of daylight saving time makes
 * some local times "skipped" or "repeated".
 */
export function parseTimeMillis(
  text: string,
  nowMillis: number,
  offsetAt: ZoneOffset,
): Result<number, "invalid" | "skipped" | "repeated"> {
  const ageMillis = parseAgeMillis(text);
  if (ageMillis !== null) {
    return accepted(nowMillis - ageMillis);
  }
  const isLocal = localTimeForm.test(text);
  const millis = isoMillis(text, isLocal);
  if (millis === null) {
    return refused("invalid");
  }
  if (!isLocal) {
    return accepted(millis);
  }
  const offsets = new Set([millis - millisPerDay, millis + millisPerDay].map(offsetAt));
  const [instant, other] = [...offsets]
    .filter((offset) => offsetAt(millis - offset * millisPerMinute) === offset)
    .map((offset) => millis - offset * millisPerMinute);
  if (instant === undefined) {
    return refused("skipped");
  }
  return other === undefined ? accepted(instant) : refused("repeated");
}

/** Reads a local time as if it were UTC. */
function isoMillis(text: string, isLocal: boolean): number | null {
  try {
    const time = isLocal
      ? Temporal.PlainDateTime.from(text.replaceAll("/", "-")).toZonedDateTime("UTC")
      : Temporal.Instant.from(text);
    return time.epochMilliseconds;
  } catch {
    return null;
  }
}
