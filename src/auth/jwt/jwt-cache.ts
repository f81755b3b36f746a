// Caches recently verified JWTs. Many connections present the same JWT and most reconnect with it, and verifying the signature is
// the most expensive part of processing it.

import type { Jwt } from "./jwt.ts";

export const maxCachedJwts = 1024;
/** Longer JWTs are not cached. */
const maxLength: number = 8 * 1024;

export class JwtCache {
  /** Ordered from least to most recently used. */
  readonly #jwts: Map<string, Jwt> = new Map();

  find(text: string): Jwt | null {
    const jwt = this.#jwts.get(text);
    if (jwt === undefined) {
      return null;
    }
    this.#jwts.delete(text);
    this.#jwts.set(text, jwt);
    return jwt;
  }

  keep(text: string, jwt: Jwt): void {
    if (text.length > maxLength) {
      return;
    }
    const [oldest] = this.#jwts.keys();
    if (this.#jwts.size >= maxCachedJwts && oldest !== undefined) {
      this.#jwts.delete(oldest);
    }
    this.#jwts.set(text, jwt);
  }
}
