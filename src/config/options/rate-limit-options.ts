// Defines the options of rate limits, which restrict how fast clients may publish.

/** The rates of one budget. A rate of 0 is unlimited, and then its burst is 0 too. */
export interface RateLimit {
  readonly messagesPerSecond: number;
  readonly messageBurst: number;
  readonly bytesPerSecond: number;
  readonly byteBurst: number;
}

/** The connections that share a budget: only one, those of a user, or those of an account. */
export const rateScopes = ["connection", "user", "account"] as const;

export type RateScope = (typeof rateScopes)[number];

/**
 * One `rate_limit` block. For a scope that it omits, the block of the account or of the server
 * applies.
 */
export type RateLimits = { readonly [Scope in RateScope]?: RateLimit };

/** The top-level `rate_limit` block. */
export interface ServerRateLimits {
  readonly defaults: RateLimits;
  /** By account name, which is the public key in operator mode. */
  readonly accounts: Readonly<Record<string, RateLimits>>;
}

export function isLimiting({ messagesPerSecond, bytesPerSecond }: RateLimit): boolean {
  return messagesPerSecond + bytesPerSecond > 0;
}

/** False if the block is absent or only removes limits. */
export function setsLimit(block: RateLimits | undefined): boolean {
  return Object.values(block ?? {}).some(isLimiting);
}

export const unlimitedRate: RateLimit = {
  messagesPerSecond: 0,
  messageBurst: 0,
  bytesPerSecond: 0,
  byteBurst: 0,
};
