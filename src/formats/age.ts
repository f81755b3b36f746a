// Parses the ages and times that people write in definitions files and on the command line.

import { bigNanosPerMilli } from "../base/time-units.ts";
import { parseGoDuration, parseGoTime } from "./go-time.ts";

const hoursPerDay = 24;
const daysPerWeek = 7;
const millisPerDay = 86_400_000;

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

/** Accepts an RFC 3339 time, or an age that is counted back from `nowMillis`. */
export function parseTimeMillis(text: string, nowMillis: number): number | null {
  const nanos = parseGoTime(text);
  if (nanos !== null) {
    return Number(nanos / bigNanosPerMilli);
  }
  const ageMillis = parseAgeMillis(text);
  return ageMillis === null ? null : nowMillis - ageMillis;
}
