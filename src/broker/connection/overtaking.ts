// Decides when a publisher overtakes a full receiver, which means that it continues without waiting
// because another of its receivers keeps up. Decision 0009 explains the rule and its values.

import type { BlockedState, Congestion, Publisher, Receiver } from "./receiver.ts";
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
/**
 * What the socket buffers at both ends may hold. Under a limit of up to this size, a receiver can
 * overflow while a slightly faster one still seems idle.
 */
export const socketBufferBytes: number = 32 * 1024 * 1024;
/**
 * Replaces `fastBytesPerMilli` in a burst under such a limit. nats-server slows a publisher to
 * about this speed, so these receivers can survive there too.
 */
const pacingBytesPerMilli: number = 6 * 1024;
/**
 * A feed that begins suddenly looks like a burst, but never ends. So the speed that a receiver
 * needs grows with the square root of the duration, and reaches `fastBytesPerMilli` after this
 * time.
 */
const maxBurstMillis = 240_000;
/** A socket that is not full for this long separates two bursts. */
const burstGapMillis = 200;
/**
 * A burst enlarges a backlog by more than this between two probes of the socket. Unlike time, a
 * count of probes omits the server's own pauses.
 */
const burstBytesPerProbe: number = 128 * 1024;
/** Receivers have a similar speed if they differ by at most this factor. */
const similarSpeedFactor = 1.5;
/** Sockets accept bytes in large steps, so a shorter sample does not show a receiver's speed. */
const minSampleMillis = 50;
/** A longer sample is halved, so that it follows a change of speed. */
const maxSampleMillis = 2000;
/**
 * An older sample is ignored, because a receiver that is being paced cannot show a higher speed.
 */
const maxSampleAgeMillis = 60_000;

/** Returns the receiver's current congestion, which a quiet period ends. */
function congestionOf(receiver: Receiver, now: number): Congestion {
  if (receiver.congestion === null || now - receiver.congestion.fullAt > maxBusyMillis) {
    receiver.congestion = {
      startedAt: now,
      fullAt: now,
      fullSince: now,
      acceptedBytes: 0,
      fullProbes: 0,
      isBurst: null,
      sampleBytes: 0,
      sampleMillis: 0,
    };
  } else if (now - receiver.congestion.fullAt > burstGapMillis) {
    receiver.congestion.fullSince = now;
    receiver.congestion.acceptedBytes = 0;
  }
  receiver.congestion.fullAt = now;
  return receiver.congestion;
}

/** Called by each probe that finds the receiver's socket full, `millis` after the last probe. */
export function noteFull(
  receiver: Receiver,
  state: BlockedState,
  millis: number,
  now: number,
): void {
  congestionOf(receiver, now).fullProbes += 1;
  state.lagMillis = Math.min(state.lagMillis + millis, 2 * maxLagMillis);
  const earlierMillis = Math.max(0, receiver.busyUntil - (now - millis));
  receiver.busyUntil = now + Math.min(earlierMillis + millis, maxBusyMillis);
}

/** Whether the congestion is a burst that the receiver has read fast enough for its duration. */
function mayPaceBurst(congestion: Congestion | null): boolean {
  if (!congestion?.isBurst) {
    return false;
  }
  const millis = congestion.fullAt - congestion.fullSince;
  const share = Math.min(1, Math.sqrt(millis / maxBurstMillis));
  const bytesPerMilli = Math.max(pacingBytesPerMilli, share * fastBytesPerMilli);
  return millis - congestion.acceptedBytes / bytesPerMilli < maxLagMillis;
}

/** Call this before updating `progressAt`. */
export function noteAccepted(
  { congestion }: Receiver,
  state: BlockedState,
  bytes: number,
  now: number,
): void {
  const bytesPerMilli = mayPaceBurst(congestion) ? pacingBytesPerMilli : fastBytesPerMilli;
  state.lagMillis = Math.max(0, state.lagMillis - bytes / bytesPerMilli);
  // The time before the first bytes may be a pause of a fast receiver.
  if (congestion !== null && state.hasAccepted) {
    const kept = congestion.sampleMillis > maxSampleMillis ? 0.5 : 1;
    congestion.sampleBytes = congestion.sampleBytes * kept + bytes;
    congestion.sampleMillis = congestion.sampleMillis * kept + now - state.progressAt;
  }
  state.hasAccepted = true;
}

/**
 * Called when a publisher meets a full receiver that has a small limit. Only the first call of a
 * congestion can recognize a burst, because a feed that has waited looks like one too.
 */
export function detectBurst(
  publisher: Publisher,
  receiver: Receiver,
  pendingBytes: number,
  now: number,
): void {
  const congestion = congestionOf(receiver, now);
  congestion.isBurst ??= congestion.fullProbes * burstBytesPerProbe < pendingBytes;
  congestion.isBurst &&= !hasIdleReceiver(publisher, now);
}

/** Whether the receiver has used up the time for which it may delay other receivers. */
export function isLagging(
  { congestion }: Receiver,
  { lagMillis }: BlockedState,
  pendingBytes: number,
  isNearLimit: boolean,
): boolean {
  const bytesPerMilli = isNearLimit ? nearLimitBytesPerMilli : burstBytesPerMilli;
  const isShortened = !(isNearLimit && mayPaceBurst(congestion));
  return lagMillis >= maxLagMillis || (isShortened && lagMillis >= pendingBytes / bytesPerMilli);
}

/** Whether the other receiver has been full during this one's congestion, and was hardly faster. */
export function hasSimilarSpeed({ congestion: own }: Receiver, other: Receiver): boolean {
  const theirs = other.congestion;
  if (own === null || theirs === null || theirs.fullAt < own.startedAt) {
    return false;
  }
  const ratio = theirs.sampleBytes / theirs.sampleMillis / (own.sampleBytes / own.sampleMillis);
  return (
    own.fullAt - theirs.fullAt < maxSampleAgeMillis &&
    Math.min(own.sampleMillis, theirs.sampleMillis) >= minSampleMillis &&
    Math.max(ratio, 1 / ratio) <= similarSpeedFactor
  );
}

/** Whether the others still wait for this receiver. One that has not been busy lately does not. */
export function isCatchingUp(state: BlockedState, busyUntil: number, now: number): boolean {
  return state.catchUpUntil > now && busyUntil > now - maxBusyMillis;
}

/**
 * A stream is never busy. Such a receiver is also assumed for a route or gateway, whose publishers
 * can have receivers on other servers.
 */
function hasIdleReceiver({ linkKind, recentReceivers: recent }: Publisher, now: number): boolean {
  return linkKind === "mesh" || (recent !== null && now - recent.storedAt < recentMillis);
}

/**
 * Considers the publisher's other receivers that keep up, and returns the earliest time at which
 * one of them is no longer busy, or infinity if there is none. An idle receiver is assumed until
 * the real ones are known.
 */
export function othersBusyUntil(
  publisher: Publisher,
  now: number,
  keepsUp: (other: Receiver) => boolean,
): number {
  const recent = publisher.recentReceivers;
  if (!recent?.isKnown || hasIdleReceiver(publisher, now)) {
    return now - maxBusyMillis;
  }
  let earliest = Number.POSITIVE_INFINITY;
  for (const [other, at] of recent.connections) {
    if (
      other.busyUntil < earliest &&
      !other.isClosed &&
      now - at < recentMillis &&
      keepsUp(other)
    ) {
      earliest = other.busyUntil;
    }
  }
  return earliest;
}
