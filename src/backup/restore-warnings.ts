// Finds the messages of a point that a server would remove or act on as soon as they are restored.

import { plural } from "../base/plural.ts";
import { bigNanosPerSecond } from "../base/time-units.ts";
import type { ArchiveEntry } from "../formats/archive-reader.ts";
import { parseGoDuration, parseGoTime } from "../formats/go-time.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import { headerValue } from "../protocol/headers.ts";
import type { BackupDirectory } from "./backup-directory.ts";
import { inexactText } from "./inexact-streams.ts";
import { readLiveSet } from "./live-sets.ts";
import type { SavedStream } from "./manifest.ts";
import { liveMessages } from "./message-blocks.ts";

/** `config` is that of the restored stream. Throws ServerError. */
export function restoreWarnings(
  { packs, deps }: BackupDirectory,
  saved: SavedStream,
  config: JsonObject,
): readonly string[] {
  const { name, state, exact } = saved;
  const nowNanos = deps.clock.wallNanos();
  // The value may be raw JSON.
  const maxAgeNanos = BigInt(JSON.stringify(config["max_age"] ?? 0));
  const hasTtl = config["allow_msg_ttl"] === true;
  const hasSchedules = config["allow_msg_schedules"] === true;
  const hasOld = maxAgeNanos > 0n && (parseGoTime(state.first_ts) ?? 0n) + maxAgeNanos <= nowNanos;
  let expired = 0;
  let schedules = 0;
  let bytes = 0;
  const pages = hasOld || hasTtl || hasSchedules ? [readLiveSet(packs, saved.live)] : [];
  for (const page of pages.values().flatMap((live) => liveMessages(packs, saved, live))) {
    for (const message of page) {
      const lifeNanos = lifeOf(hasTtl ? headerOf(message, "Nats-TTL") : null, maxAgeNanos);
      expired += Number(lifeNanos > 0n && message.timeNanos + lifeNanos <= nowNanos);
      schedules += Number(hasSchedules && headerOf(message, "Nats-Schedule") !== null);
      bytes += message.content.length;
    }
    deps.progress(`examining ${name}`, bytes);
  }
  return [
    !exact && inexactText(saved),
    expired > 0 &&
      `max_age or a TTL removes ${expired} of the ${plural(state.messages, "message")} of stream ${name} at once, unless you pass --keep-expired`,
    schedules > 0 &&
      `stream ${name} has ${plural(schedules, "schedule")}, and those that are due fire at once, unless you pass --no-schedules`,
  ].filter((warning) => warning !== false);
}

function headerOf({ content, headerLength }: ArchiveEntry, key: string): string | null {
  return headerLength === 0 ? null : headerValue(content.subarray(0, headerLength), key);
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
