// Verifies that a client connected through a trusted proxy, which proves this by signing the server's nonce (ADR-55).

import { signatureError } from "../formats/nonce-signature.ts";
import type { Crypto } from "../ports/crypto.ts";

/** The rejection reason, for the debug log, when a user that requires a trusted proxy connects without one. */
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
   * Returns the key of the proxy that signed, "" if there is no signature or no trusted proxy, and null if no trusted key
   * matches.
   */
  signerOf(signature: string, nonce: string): string | null {
    if (signature === "" || !this.areThere) {
      return "";
    }
    const isSigner = (key: string): boolean =>
      signatureError(this.#crypto, key, nonce, signature) === null;
    return this.#keys.find(isSigner) ?? null;
  }
}
