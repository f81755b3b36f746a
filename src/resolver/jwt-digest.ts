// What tells two servers that they have the same tokens: the digests of all, each bit set by an odd number of them, so that
// their order does not matter and one is taken out as it was put in.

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

  /** All zero without tokens. */
  get value(): Uint8Array {
    return this.#mixed.slice();
  }

  /** The token of an account is this one now; null: it has none. */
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
