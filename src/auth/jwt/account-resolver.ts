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
