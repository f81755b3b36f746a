// Decides when a publisher overtakes a full receiver, which means that it continues without waiting
// because another of its receivers keeps up. Decision 0009 explains the rule and its values.

import type { BlockedState, Publisher, Receiver } from "./receiver.ts";
import { recentMillis } from "./receiver-recorder.ts";

/** A receiver that reads this fast does not lag, so it may pace a burst of any length. */
const fastBytesPerMilli: number = 64 * 1024;
/** A receiver that lags by this much no longer delays the other receivers of its publishers. */
export const maxLagMillis = 750;
/**
 * A receiver may lag by one millisecond for each so many bytes of its backlog. A backlog that grows
 * more slowly comes from a steady feed, for which a short wait would achieve nothing.
 */
const burstBytesPerMilli: number = 32 * 1024;
/** Replaces `burstBytesPerMilli` near the backlog's limit, which a low max_pending soon reaches. */
const nearLimitBytesPerMilli: number = 8 * 1024;
/** The longest time that a receiver counts as busy after it has caught up. */
const maxBusyMillis = 2000;

/** Accounts for the last `millis`, during which the receiver's socket was full. */
export function noteFull(
  receiver: Receiver,
  state: BlockedState,
  millis: number,
  now: number,
): void {
  state.lagMillis = Math.min(state.lagMillis + millis, 2 * maxLagMillis);
  const earlierMillis = Math.max(0, receiver.busyUntil - (now - millis));
  receiver.busyUntil = now + Math.min(earlierMillis + millis, maxBusyMillis);
}

export function noteAccepted(state: BlockedState, bytes: number): void {
  state.acceptedBytes += bytes;
  state.lagMillis = Math.max(0, state.lagMillis - bytes / fastBytesPerMilli);
}

/** Whether the receiver has used up the time for which it may delay other receivers. */
export function isLagging(
  state: BlockedState,
  pendingBytes: number,
  isNearLimit: boolean,
): boolean {
  const bytesPerMilli = isNearLimit ? nearLimitBytesPerMilli : burstBytesPerMilli;
  return state.lagMillis >= Math.min(maxLagMillis, pendingBytes / bytesPerMilli);
}

/**
 * Considers the publisher's other receivers that have space, and returns the earliest time at which
 * one of them is no longer busy, or infinity if there is none. A stream is never busy. Such a
 * receiver is also assumed until the real ones are known, and always for a route or gateway, whose
 * publishers can have receivers on other servers.
 */
export function othersBusyUntil(
  { linkKind, recentReceivers: recent }: Publisher,
  now: number,
  hasSpace: (other: Receiver) => boolean,
): number {
  if (linkKind === "mesh" || !recent?.isKnown || now - recent.storedAt < recentMillis) {
    return now;
  }
  let earliest = Number.POSITIVE_INFINITY;
  for (const [other, at] of recent.connections) {
    if (
      other.busyUntil < earliest &&
      !other.isClosed &&
      now - at < recentMillis &&
      hasSpace(other)
    ) {
      earliest = other.busyUntil;
    }
  }
  return earliest;
}
