// Builds and recognizes the deadline with which a new worker is paused until the copies of its
// queue have connected. The deadline's nanoseconds are the mark, because a metadata key would make
// the consumer differ from the one that an application creates.

import { bigNanosPerMilli, bigNanosPerSecond } from "../base/time-units.ts";
import { goTime, parseGoTime } from "../formats/go-time.ts";
import type { JsonObject } from "../formats/json-fields.ts";

/** An arbitrary fraction of a second. Only a clock with nanoseconds can produce it by chance. */
const markNanos = 64_343n;

export function pauseDeadline(nowNanos: bigint, millis: number): string {
  const nanos = nowNanos + BigInt(millis) * bigNanosPerMilli;
  return goTime(nanos - (nanos % bigNanosPerSecond) + markNanos);
}

/** False for a pause that a user has requested. */
export function isPausedForCopies({ pause_until }: JsonObject): boolean {
  return (parseGoTime(String(pause_until)) ?? 0n) % bigNanosPerSecond === markNanos;
}
