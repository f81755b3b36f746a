// Proxies that are trusted prove by a signature over the server's nonce that a client came through them (ADR-55).

import type { Crypto } from "../ports/crypto.ts";
import { signatureError } from "./nkey.ts";

/** For debug lines: of a user who may only come through one of them. */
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

  /** Whose signature it is: "" when there is none, or nobody to trust; null when none of them signed it. */
  signerOf(signature: string, nonce: string): string | null {
    if (signature === "" || !this.areThere) {
      return "";
    }
    const isSigner = (key: string): boolean =>
      signatureError(this.#crypto, key, nonce, signature) === null;
    return this.#keys.find(isSigner) ?? null;
  }
}
