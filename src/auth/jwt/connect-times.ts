// Evaluates the times of day at which a user may be connected, in the user's time zone.

import { maxOf } from "../../base/lists.ts";
import type { TimeRange } from "./user-grants.ts";

const daySeconds = 24 * 60 * 60;
const formats: Map<string, Intl.DateTimeFormat> = new Map();

/** Returns how many more milliseconds the user may stay connected: Infinity if unrestricted, 0 if outside all ranges. */
export function allowedMillisLeft(
  times: readonly TimeRange[],
  timeZone: string,
  nowMillis: number,
): number {
  if (times.length === 0) {
    return Number.POSITIVE_INFINITY;
  }
  const format = formatOf(timeZone);
  if (format === null) {
    return 0;
  }
  const [hours = 0, minutes = 0, seconds = 0] = format.format(nowMillis).split(":").map(Number);
  const now = hours * 3600 + minutes * 60 + seconds;
  const lefts = times.map(({ start, end }) => {
    const length = (end - start + daySeconds) % daySeconds;
    const since = (now - start + daySeconds) % daySeconds;
    return since < length ? length - since : 0;
  });
  const left = maxOf(lefts);
  return left === 0 ? 0 : left * 1000 - (nowMillis % 1000);
}

/** Returns null for an unknown time zone. Only valid zones are cached, and there are few of them. */
function formatOf(timeZone: string): Intl.DateTimeFormat | null {
  const known = formats.get(timeZone);
  if (known !== undefined) {
    return known;
  }
  try {
    const format = new Intl.DateTimeFormat("en-GB", {
      hour: "2-digit",
      minute: "2-digit",
      second: "2-digit",
      hourCycle: "h23",
      ...(timeZone === "" || timeZone === "Local" ? {} : { timeZone }),
    });
    formats.set(timeZone, format);
    return format;
  } catch {
    return null;
  }
}
