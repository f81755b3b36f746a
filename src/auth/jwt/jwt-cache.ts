// Tokens that were read and found signed lately. Many connections show the same one, and most come back with it: checking a
// signature takes longer than all else about a token.

import type { Jwt } from "./jwt.ts";

export const maxCachedJwts = 1024;
/** Longer ones are read anew each time. */
const maxLength: number = 8 * 1024;

export class JwtCache {
  /** The one longest unused first. */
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
