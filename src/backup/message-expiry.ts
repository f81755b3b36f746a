// Decides whether a saved message has outlived a stream's `max_age`, or its own TTL.

import { bigNanosPerSecond } from "../base/time-units.ts";
import type { ArchiveEntry } from "../formats/archive-reader.ts";
import { parseGoDuration } from "../formats/go-time.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { headerOf } from "./message-blocks.ts";

/** Returns 0 without a limit. */
export function maxAgeNanosOf(config: JsonObject): bigint {
  // The value may be raw JSON.
  return BigInt(JSON.stringify(config["max_age"] ?? 0));
}

export function expiryTest(
  config: JsonObject,
  nowNanos: bigint,
): (message: ArchiveEntry) => boolean {
  const maxAgeNanos = maxAgeNanosOf(config);
  const hasTtl = config["allow_msg_ttl"] === true;
  return (message) => {
    const lifeNanos = lifeOf(hasTtl ? headerOf(message, "Nats-TTL") : null, maxAgeNanos);
    return lifeNanos > 0n && message.timeNanos + lifeNanos <= nowNanos;
  };
}

/** Returns 0 for a message that never expires. */
function lifeOf(ttl: string | null, maxAgeNanos: bigint): bigint {
  if (ttl === null) {
    return maxAgeNanos;
  }
  if (ttl.toLowerCase() === "never") {
    return 0n;
  }
  const nanos = /^\d+$/.test(ttl) ? BigInt(ttl) * bigNanosPerSecond : (parseGoDuration(ttl) ?? 0n);
  return nanos > 0n && (maxAgeNanos === 0n || nanos < maxAgeNanos) ? nanos : maxAgeNanos;
}
