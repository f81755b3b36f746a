// Determines whether the messages that wait for a delayed retry use up a consumer's
// `max_ack_pending`. Such a consumer delivers nothing else, although its workers are idle.

import { bigNanosPerMilli } from "../../base/time-units.ts";
import type { ApiConsumer } from "../../jetstream/public/status.ts";

/** A retry that is due sooner frees its place in a moment. */
const minWaitMillis = 10_000;
const minDelayedShare = 0.9;
/** The oldest few messages show whether it is worth reading the others. */
const firstSampleSize = 16;
const maxRetrySampleSize = 4096;

export interface DelayedRetries {
  /** The time until the first of them is due. */
  readonly nextMillis: number;
}

/** Returns null unless messages wait, and delayed retries have nearly all places. */
export function retriesOf(
  consumer: ApiConsumer,
  { pending, ackPending, delivered }: ReturnType<ApiConsumer["status"]>,
  wallMillis: number,
): DelayedRetries | null {
  const { maxAckPending } = consumer.config;
  const isFull = maxAckPending > 0 && ackPending >= maxAckPending;
  if (!isFull || pending === 0 || waitsOf(consumer, firstSampleSize, wallMillis).length === 0) {
    return null;
  }
  const sampleSize = Math.min(ackPending, maxRetrySampleSize);
  const waits = waitsOf(consumer, sampleSize, wallMillis);
  // The oldest messages do not represent the others, which workers may be processing.
  const quietMillis = wallMillis - Number((delivered.lastActiveNanos ?? 0n) / bigNanosPerMilli);
  const isConclusive = sampleSize === ackPending || quietMillis >= minWaitMillis;
  return isConclusive && waits.length >= minDelayedShare * sampleSize
    ? { nextMillis: waits.reduce((min, wait) => Math.min(min, wait)) }
    : null;
}

/** The remaining waits of the delayed retries among the oldest unacknowledged messages. */
function waitsOf(consumer: ApiConsumer, count: number, wallMillis: number): readonly number[] {
  const { pending, redelivered } = consumer.backup(Number.MAX_SAFE_INTEGER, count);
  const { ackWaitNanos, backoffNanos } = consumer.config;
  return pending.flatMap(({ sequence, timeMillis }) => {
    const redeliveries = redelivered.get(sequence) ?? 0;
    const waitNanos = backoffNanos[redeliveries] ?? backoffNanos.at(-1) ?? ackWaitNanos;
    const waitMillis = timeMillis + Number(waitNanos / bigNanosPerMilli) - wallMillis;
    // A NAK with a delay beyond the ack wait moves the start of that wait into the future.
    const isDelayed = timeMillis > wallMillis || (redeliveries > 0 && backoffNanos.length > 0);
    return isDelayed && waitMillis >= minWaitMillis ? waitMillis : [];
  });
}
