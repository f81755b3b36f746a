// What an account may have at once: pure rules over the configured numbers. It counts nothing itself.

import type { AccountLimits } from "../config/options/options.ts";

/** In configured limits, no limit at all. */
export const unlimited = -1;

/** Whether `count` of something already stands at the limit, so that one more would be too many. */
export function isLimitReached(limit: number, count: number): boolean {
  return limit !== unlimited && count >= limit;
}

/** What both allow: the account, and the token of a user of it. */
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

/** The lower of the server's and the account's limit of payload bytes. */
export function payloadLimit(serverMax: number, limits: AccountLimits): number {
  return limits.maxPayload === unlimited ? serverMax : Math.min(serverMax, limits.maxPayload);
}

/** The lower of the server's and the account's limit of subscriptions per connection; 0 is no limit. */
export function subscriptionLimit(serverMax: number, limits: AccountLimits): number {
  if (limits.maxSubscriptions === unlimited) {
    return serverMax;
  }
  return serverMax === 0 ? limits.maxSubscriptions : Math.min(serverMax, limits.maxSubscriptions);
}

/**
 * Whether a connection with `count` subscriptions has more than it may have. Where none are allowed, no connection is:
 * to the limit of a connection 0 would be none at all.
 */
export function hasTooManySubscriptions(
  serverMax: number,
  limits: AccountLimits,
  count: number,
): boolean {
  const max = subscriptionLimit(serverMax, limits);
  return limits.maxSubscriptions === 0 || (max > 0 && count > max);
}

export function areLimitsEqual(one: AccountLimits, other: AccountLimits): boolean {
  return (
    one.maxConnections === other.maxConnections &&
    one.maxSubscriptions === other.maxSubscriptions &&
    one.maxPayload === other.maxPayload &&
    one.maxLeafnodes === other.maxLeafnodes
  );
}
