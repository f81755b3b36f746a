// Evaluates account limits. These are pure functions of the configured values; callers do the
// counting.

import type { AccountLimits } from "../config/options/options.ts";

/** The configured value that means no limit. */
export const unlimited = -1;

/** Whether `count` has reached the limit, so that one more would exceed it. */
export function isLimitReached(limit: number, count: number): boolean {
  return limit !== unlimited && count >= limit;
}

/** Combines the limits of an account with those of a user JWT; the lower of each applies. */
export function narrowedLimits(
  limits: AccountLimits,
  user: Pick<AccountLimits, "maxPayload" | "maxSubscriptions"> | null,
): AccountLimits {
  return user === null
    ? limits
    : {
        ...limits,
        maxPayload: lowerLimit(limits.maxPayload, user.maxPayload),
        maxSubscriptions: lowerLimit(limits.maxSubscriptions, user.maxSubscriptions),
      };
}

function lowerLimit(one: number, other: number): number {
  if (one < 0 || other < 0) {
    return Math.max(one, other, unlimited);
  }
  return Math.min(one, other);
}

/** The lower of the server's and the account's maximum payload, in bytes. */
export function payloadLimit(serverMax: number, limits: AccountLimits): number {
  return limits.maxPayload < 0 ? serverMax : Math.min(serverMax, limits.maxPayload);
}

/**
 * The lower of the server's and the account's limit of subscriptions per connection; 0 is no limit.
 */
export function subscriptionLimit(serverMax: number, limits: AccountLimits): number {
  if (limits.maxSubscriptions < 0) {
    return serverMax;
  }
  return serverMax <= 0 ? limits.maxSubscriptions : Math.min(serverMax, limits.maxSubscriptions);
}

/**
 * Whether a connection with `count` subscriptions exceeds its limit. An account limit of 0 rejects
 * every connection, because a per-connection limit of 0 would mean unlimited.
 */
export function hasTooManySubscriptions(
  serverMax: number,
  limits: AccountLimits,
  count: number,
): boolean {
  const max = subscriptionLimit(serverMax, limits);
  return limits.maxSubscriptions === 0 || (max > 0 && count > max);
}
