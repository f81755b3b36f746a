// Implements the cache resolver, which requests account JWTs from other servers and keeps each for a limited time.

import type { AccountResolver } from "../auth/jwt/account-resolver.ts";
import type { ResolverOptions } from "../config/options/operator-mode-options.ts";
import type { Clock } from "../ports/clock.ts";
import type { JwtDirectory } from "./jwt-directory.ts";
import type { JwtLookup } from "./jwt-lookup.ts";

type CacheOptions = Extract<ResolverOptions, { readonly kind: "cache" }>;

export class CacheResolver implements AccountResolver {
  readonly #directory: JwtDirectory;
  readonly #options: CacheOptions;
  readonly #others: JwtLookup;
  readonly #clock: Pick<Clock, "monotonicMillis">;
  /** The time each JWT was fetched, least recently used first. JWTs found at startup count as just fetched. */
  readonly #had: Map<string, number>;

  constructor(
    directory: JwtDirectory,
    options: CacheOptions,
    others: JwtLookup,
    clock: Pick<Clock, "monotonicMillis">,
  ) {
    this.#directory = directory;
    this.#options = options;
    this.#others = others;
    this.#clock = clock;
    this.#had = new Map(directory.names().map((name) => [name, clock.monotonicMillis()]));
  }

  fetch(publicKey: string): string | null | Promise<string | null> {
    const { ttlMillis } = this.#options;
    const now = this.#clock.monotonicMillis();
    const had = this.#had.get(publicKey) ?? now;
    const kept = ttlMillis > 0 && now - had >= ttlMillis ? null : this.#directory.fetch(publicKey);
    if (kept === null) {
      return this.#ask(publicKey);
    }
    this.#use(publicKey, had);
    return kept;
  }

  async #ask(publicKey: string): Promise<string | null> {
    const { timeoutMillis, limit } = this.#options;
    const text = (await this.#others.ask(publicKey, timeoutMillis))?.trim() ?? "";
    const isDeleted = this.#directory.wasJustDeleted(publicKey);
    if (text === "" || isDeleted || !this.#others.isGood(publicKey, text)) {
      return null;
    }
    const [oldest] = this.#had.keys();
    if (limit > 0 && this.#had.size >= limit && !this.#had.has(publicKey) && oldest !== undefined) {
      this.#had.delete(oldest);
      await this.#directory.remove(oldest);
    }
    await this.#directory.save(publicKey, text);
    this.#use(publicKey, this.#clock.monotonicMillis());
    return text;
  }

  #use(publicKey: string, had: number): void {
    this.#had.delete(publicKey);
    this.#had.set(publicKey, had);
  }
}
