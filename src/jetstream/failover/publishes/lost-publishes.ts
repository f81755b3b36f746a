// Selects the publishes that a failed leader has not answered, and that its successor may safely
// get again (docs/internals/repeated-publishes.md).

import { forEachInBatches, type Gradual } from "../../../base/gradual.ts";
import type { LoggedMessage, Tally } from "../../../base/holds.ts";
import type { InternalClient } from "../../../broker/internal-client.ts";
import type { HeldStream } from "../hold/held-stream.ts";
import type { HoldingDeps } from "../hold/holding-deps.ts";
import { failPublish } from "../hold/refusals.ts";
import type { HeldMessage } from "../hold/stream-hold.ts";
import { mutedRejectionMillis } from "../timing.ts";
import { isOwnInbox, type LogReader, stepEntries } from "./log-reader.ts";
import { isRepeatable, type UncommittedPublish } from "./repeated-publish.ts";

/** The publishes that one step handles. Their payloads are copied. */
const stepPublishes = 32;

/** As `sinceMillis` of `LostPublishes`, it fails all of them. */
export const repeatNone: number = Number.POSITIVE_INFINITY;

/**
 * Returns the publishes to repeat, in order, and fails the others. A logged publish is repeated
 * only if it was sent after `sinceMillis`.
 */
export type LostPublishes = (
  deps: Pick<HoldingDeps, "clock" | "later">,
  client: InternalClient,
  sinceMillis: number,
) => Gradual<readonly HeldMessage[]>;

/** Returns `Repetition.uniqueAfter` for a publish, which is infinite if the log proves nothing. */
export type UniqueAfter = (publish: LoggedMessage) => number;

/** `publishes` are in the order of sending, from the first one without a response. */
export function loggedPublishes(
  stream: HeldStream,
  log: LogReader,
  publishes: readonly LoggedMessage[],
  uniqueAfter: UniqueAfter,
): LostPublishes {
  return function* ({ later }, client, sinceMillis) {
    const repeats: HeldMessage[] = [];
    // A mute makes the fabric drop the failed leader's rejections for one reply subject.
    const mutes: Map<LoggedMessage, Tally | null> = new Map();
    const unmute = forEachInBatches(mutes, stepEntries, ([publish, mute]) => {
      mutes.delete(publish);
      mute?.close();
    });
    later(mutedRejectionMillis, unmute);
    // Any rejection is either in the log or dropped, so a client never sees one for a publish that
    // the successor stores.
    yield* forEachInBatches(publishes, stepPublishes, (publish) => {
      if (publish.millis > sinceMillis && log.isIdentified(publish)) {
        mutes.set(publish, client.fabric.holds.openTally(client.account, publish.reply, true));
      }
    });
    yield* log.update();
    // The newest publish comes first, because one that precedes an answered publish would be stored
    // out of order.
    let isOvertaken = log.hasGap;
    yield* forEachInBatches(publishes.toReversed(), stepPublishes, (publish) => {
      const { subject, reply, millis: sentMillis } = publish;
      isOvertaken ||= log.responseTo(publish) !== null;
      const payload =
        !isOvertaken && mutes.get(publish) ? client.fabric.holds.payloadOf(publish) : null;
      if (payload !== null && isRepeatable(payload.headers)) {
        repeats.push({
          ...client.messageOf({ subject, reply, ...payload }),
          sentMillis,
          uniqueAfter: uniqueAfter(publish),
        });
      } else if (!log.responseTo(publish)) {
        failPublish(client, stream, reply);
      }
    });
    return repeats.reverse();
  };
}

/** For the publishes that entered the cluster at this server while it was the leader. */
export function ownPublishes(publishes: Iterable<UncommittedPublish>): LostPublishes {
  return function* ({ clock }, client, sinceMillis) {
    const sentMillis = clock.monotonicMillis();
    const repeats: HeldMessage[] = [];
    if (sentMillis < sinceMillis) {
      return repeats;
    }
    yield* forEachInBatches(publishes, stepPublishes, (publish) => {
      if (publish.reply === "" || isOwnInbox(client, publish.reply)) {
        repeats.push({ ...client.messageOf(publish), ...publish, sentMillis });
      }
    });
    return repeats;
  };
}
