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
/** What the socket buffers at both ends may hold before the server sees that a receiver is busy. */
const socketBufferBytes: number = 8 * 1024 * 1024;
/** The server is assumed to see at least this fraction of the time for which a receiver is busy. */
const minVisibleShare = 1 / 16;
/** Receivers have a similar speed if they differ by at most this factor. */
const similarSpeedFactor = 1.5;
/** A receiver may exceed its lag by this much to finish writing its backlog. */
const briefDrainMillis = 200;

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

export function noteAccepted(
  receiver: Receiver,
  state: BlockedState,
  bytes: number,
  now: number,
): void {
  state.acceptedBytes += bytes;
  receiver.readSpeed = Math.round(state.acceptedBytes / Math.max(1, now - state.blockedAt));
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
 * The least time for which publishers wait for a receiver that does not lag yet. A backlog that
 * stayed close to max_pending would overflow later, when they refill the others' socket buffers.
 */
export function drainMillis(receiver: Receiver, pendingBytes: number, freeBytes: number): number {
  const neededMillis = pendingBytes / receiver.readSpeed;
  return freeBytes < socketBufferBytes && neededMillis <= briefDrainMillis ? neededMillis : 0;
}

/**
 * How long the publisher's other receivers, which are busy for `busyMillis`, wait for this one.
 * Their socket buffers hide most of a small backlog, so they are busy for longer than it seems.
 * That time counts if their speed is similar, and it lets this receiver write its whole backlog.
 */
export function catchUpMillis(
  { recentReceivers: recent }: Publisher,
  { readSpeed }: Receiver,
  pendingBytes: number,
  busyMillis: number,
): number {
  const neededMillis = pendingBytes / readSpeed;
  const visibleShare = Math.max(minVisibleShare, 1 - socketBufferBytes / pendingBytes);
  const isEnough = neededMillis <= Math.min(busyMillis / visibleShare, maxBusyMillis);
  const isFaster = (other: Receiver): boolean =>
    !other.isClosed && other.readSpeed > readSpeed * similarSpeedFactor;
  return isEnough && !recent?.connections.keys().some(isFaster)
    ? Math.max(busyMillis, neededMillis)
    : busyMillis;
}

/** Whether the others still wait for this receiver. One that has not been busy lately does not. */
export function isCatchingUp(state: BlockedState, busyUntil: number, now: number): boolean {
  return state.catchUpUntil > now && busyUntil > now - maxBusyMillis;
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
    return now - maxBusyMillis;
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
