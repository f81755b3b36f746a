// Verifies that a client connected through a trusted proxy, which proves this by signing the
// server's nonce (ADR-55).

import { loginSignatureError } from "../formats/nonce-signature.ts";
import type { Crypto } from "../ports/crypto.ts";

/**
 * The rejection reason, for the debug log, when a user that requires a trusted proxy connects
 * without one.
 */
export const proxyRequired = "proxy connection required";

export class TrustedProxies {
  readonly #keys: readonly string[];
  readonly #crypto: Crypto;

  constructor(keys: readonly string[], crypto: Crypto) {
    this.#keys = keys;
    this.#crypto = crypto;
  }

  get areThere(): boolean {
    return this.#keys.length > 0;
  }

  has(key: string): boolean {
    return this.#keys.includes(key);
  }

  /**
   * Returns the key of the proxy that signed, "" if there is no signature or no trusted proxy, and
   * null if no trusted key matches. Returns a promise only if an ML-DSA key must be tried.
   */
  signerOf(signature: string, nonce: string): string | null | Promise<string | null> {
    if (signature === "" || !this.areThere) {
      return "";
    }
    return this.#signerAmong(this.#keys, signature, nonce);
  }

  #signerAmong(
    keys: readonly string[],
    signature: string,
    nonce: string,
  ): string | null | Promise<string | null> {
    for (const [at, key] of keys.entries()) {
      const error = loginSignatureError(this.#crypto, "proxy", { key, signature }, nonce);
      if (error instanceof Promise) {
        return error.then((late) =>
          late === null ? key : this.#signerAmong(keys.slice(at + 1), signature, nonce),
        );
      }
      if (error === null) {
        return key;
      }
    }
    return null;
  }
}
