// Finds the messages of a point that a server would remove or act on as soon as they are restored.

import { plural } from "../base/plural.ts";
import { parseGoTime } from "../formats/go-time.ts";
import type { JsonObject } from "../formats/json-fields.ts";
import type { BackupDirectory } from "./backup-directory.ts";
import { inexactText } from "./inexact-streams.ts";
import { readLiveSet } from "./live-sets.ts";
import type { SavedStream } from "./manifest.ts";
import { headerOf, liveMessages } from "./message-blocks.ts";
import { expiryTest, maxAgeNanosOf } from "./message-expiry.ts";

/** `config` is that of the restored stream. Throws ServerError. */
export function restoreWarnings(
  { packs, deps }: BackupDirectory,
  saved: SavedStream,
  config: JsonObject,
): readonly string[] {
  const { name, state, exact } = saved;
  const nowNanos = deps.clock.wallNanos();
  const maxAgeNanos = maxAgeNanosOf(config);
  const hasExpired = expiryTest(config, nowNanos);
  const hasTtl = config["allow_msg_ttl"] === true;
  const hasSchedules = config["allow_msg_schedules"] === true;
  const hasOld = maxAgeNanos > 0n && (parseGoTime(state.first_ts) ?? 0n) + maxAgeNanos <= nowNanos;
  let expired = 0;
  let schedules = 0;
  let bytes = 0;
  const pages = hasOld || hasTtl || hasSchedules ? [readLiveSet(packs, saved.live)] : [];
  for (const page of pages.values().flatMap((live) => liveMessages(packs, saved, live))) {
    for (const message of page) {
      expired += Number(hasExpired(message));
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
