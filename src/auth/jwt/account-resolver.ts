// Defines the interface for looking up account JWTs, and the memory resolver. The caller must
// validate the JWTs it receives.

export interface AccountResolver {
  /**
   * Returns the latest JWT of an account, or null if there is none. Rejects if the lookup fails.
   */
  fetch(publicKey: string, signal?: AbortSignal): string | null | Promise<string | null>;
}

/** The failure of a lookup that says nothing about the account. */
export class ResolverUnavailable extends Error {}

/** What monitoring shows of the JWT of a loaded account. */
export interface AccountJwtStatus {
  /** When the JWT took effect on this server. */
  readonly updatedNanos: bigint;
  readonly isExpired: boolean;
  /** The time of each revocation in seconds, by the user's public key or `*`. */
  readonly revokedUsers: ReadonlyMap<string, number>;
}

/** An account whose JWT was found but is not acceptable. */
export interface AccountLoadFailure {
  readonly account: string;
  readonly reason: string;
  /** The JWT has expired or is not yet valid, which its issuer may have intended. */
  readonly isOutOfDate: boolean;
}

/** Serves only the JWTs preloaded in the configuration. */
export class MemoryResolver implements AccountResolver {
  readonly #jwts: ReadonlyMap<string, string>;

  constructor(preload: Readonly<Record<string, string>>) {
    this.#jwts = new Map(Object.entries(preload));
  }

  fetch(publicKey: string): string | null {
    return this.#jwts.get(publicKey) ?? null;
  }
}
