// Computes the digest with which servers compare their sets of JWTs. It is the XOR of the SHA-256 of each JWT, so order does not
// matter and removing a JWT is the same operation as adding it.

import type { Crypto } from "../ports/crypto.ts";

const digestBytes = 32;
const encoder: TextEncoder = new TextEncoder();

export class JwtDigest {
  readonly #crypto: Pick<Crypto, "sha256">;
  readonly #digests: Map<string, Uint8Array> = new Map();
  readonly #mixed: Uint8Array = new Uint8Array(digestBytes);

  constructor(crypto: Pick<Crypto, "sha256">) {
    this.#crypto = crypto;
  }

  /** All zeros if there are no JWTs. */
  get value(): Uint8Array {
    return this.#mixed.slice();
  }

  /** Records the current JWT of an account; null removes it. */
  set(account: string, jwt: string | null): void {
    this.#mix(this.#digests.get(account));
    this.#digests.delete(account);
    if (jwt !== null) {
      const digest = this.#crypto.sha256(encoder.encode(jwt));
      this.#digests.set(account, digest);
      this.#mix(digest);
    }
  }

  #mix(digest: Uint8Array | undefined): void {
    for (const [index, byte] of (digest ?? []).entries()) {
      this.#mixed[index] = (this.#mixed[index] ?? 0) ^ byte;
    }
  }
}
