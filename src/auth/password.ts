// Wraps configured secrets, plaintext or bcrypt, and checks client input against them. A secret
// cannot be read back, and plaintext secrets are compared in constant time.

import { utf8Bytes } from "../base/text.ts";
import type { UserOptions } from "../config/options/user-options.ts";
import type { Crypto } from "../ports/crypto.ts";

const bcryptForm = /^\$2[abxy]\$\d{2}\$/;

export class Password {
  readonly isBcrypt: boolean;
  readonly #crypto: Crypto;
  /** The bcrypt hash; "" for a plaintext secret. */
  readonly #hash: string;
  /** SHA-256 of the configured text. Comparing digests also hides the length of the secret. */
  readonly #digest: Uint8Array;

  constructor(secret: string, crypto: Crypto) {
    this.isBcrypt = bcryptForm.test(secret);
    this.#crypto = crypto;
    this.#hash = this.isBcrypt ? secret : "";
    this.#digest = digestOf(secret, crypto);
  }

  /** Whether both were created from the same configured text. */
  isSame(other: Password): boolean {
    return this.#crypto.equalInConstantTime(this.#digest, other.#digest);
  }

  /** If `signal` is aborted, a bcrypt check may end early with false. */
  matches(given: string, signal?: AbortSignal): boolean | Promise<boolean> {
    return this.isBcrypt
      ? this.#crypto.verifyBcrypt(utf8Bytes(given), this.#hash, signal)
      : this.#crypto.equalInConstantTime(digestOf(given, this.#crypto), this.#digest);
  }
}

/** Compares in constant time, even if the lengths differ. */
export function isSameText(one: string, other: string, crypto: Crypto): boolean {
  return crypto.equalInConstantTime(digestOf(one, crypto), digestOf(other, crypto));
}

function digestOf(text: string, crypto: Crypto): Uint8Array {
  return crypto.sha256(utf8Bytes(text));
}

/**
 * Caches the passwords of configured users, so that each is hashed once and not again on every
 * reload.
 */
export class Passwords {
  readonly #crypto: Crypto;
  readonly #known: WeakMap<UserOptions, Password> = new WeakMap();

  readonly empty: Password;

  constructor(crypto: Crypto) {
    this.#crypto = crypto;
    this.empty = new Password("", crypto);
  }

  of(user: UserOptions): Password {
    const known = this.#known.get(user);
    if (known !== undefined) {
      return known;
    }
    const made = new Password(user.password ?? "", this.#crypto);
    this.#known.set(user, made);
    return made;
  }
}
