// Provides the time that schedules and consumer pauses follow (decision 0104).

import { bigNanosPerMilli } from "../base/time-units.ts";
import type { Clock } from "../ports/clock.ts";

/** Returns the time of a majority of the servers, or the host's own if there is no majority. */
export function deadlineNowNanos(clock: Clock): bigint {
  const nanos = clock.wallNanos();
  return clock.agreement === "none"
    ? nanos + BigInt(clock.offsetMillis ?? 0) * bigNanosPerMilli
    : nanos;
}
