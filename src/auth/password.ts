// Wraps configured secrets, plaintext or bcrypt, and checks client input against them. A secret
// cannot be read back, and plaintext secrets are compared in constant time.

import { utf8Bytes } from "../base/text.ts";
import type { UserOptions } from "../config/options/user-options.ts";
import { isBcryptHash } from "../formats/bcrypt-hash.ts";
import type { Crypto } from "../ports/crypto.ts";
import { type Claimant, HashChecks, type SecretMatch } from "./hash-checks.ts";

export class Password {
  readonly isBcrypt: boolean;
  readonly #crypto: Crypto;
  /** The bcrypt hash; "" for a plaintext secret. */
  readonly #hash: string;
  /** SHA-256 of the configured text. Comparing digests also hides the length of the secret. */
  readonly #digest: Uint8Array;
  #checks: HashChecks | null = null;
  #decoy: Password | null = null;

  constructor(secret: string, crypto: Crypto) {
    this.isBcrypt = isBcryptHash(secret);
    this.#crypto = crypto;
    this.#hash = this.isBcrypt ? secret : "";
    this.#digest = digestOf(secret, crypto);
  }

  /** Whether both were created from the same configured text. */
  isSame(other: Password): boolean {
    return this.#crypto.equalInConstantTime(this.#digest, other.#digest);
  }

  /**
   * A password whose check takes as long as a wrong guess at this one, even with the secret that
   * this one remembers. Its result must be ignored.
   */
  get #slowDecoy(): Password {
    this.#decoy ??= new Password(this.#hash.replace(/[^$]{53}$/, ".".repeat(53)), this.#crypto);
    return this.#decoy;
  }

  matches(given: string, claimant: Claimant = { address: "" }): SecretMatch {
    if (!this.isBcrypt) {
      return this.#crypto.equalInConstantTime(digestOf(given, this.#crypto), this.#digest);
    }
    this.#checks ??= new HashChecks(this.#hash, this.#crypto);
    return this.#checks.matches(given, claimant);
  }

  /** Like `matches`, but false for a wrong user. Timing does not reveal which of them was wrong. */
  matchesFor(isUser: boolean, given: string, claimant: Claimant): SecretMatch {
    if (isUser) {
      return this.matches(given, claimant);
    }
    const wasted = this.#slowDecoy.matches(given, claimant);
    if (wasted instanceof Promise) {
      return wasted.then(() => false);
    }
    return wasted === null ? null : false;
  }
}

/** Keeps the Password of a single setting, and what it remembers, until a reload changes it. */
export class CurrentPassword {
  #password: Password | null = null;

  of(secret: string, crypto: Crypto): Password {
    const configured = new Password(secret, crypto);
    this.#password = this.#password?.isSame(configured) ? this.#password : configured;
    return this.#password;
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
 * reload. All uses of one bcrypt hash share a Password for as long as the hash stays configured.
 */
export class Passwords {
  readonly #crypto: Crypto;
  readonly #known: WeakMap<UserOptions, Password> = new WeakMap();
  #byHash: Map<string, Password> = new Map();
  #formerByHash: Map<string, Password> = new Map();

  readonly empty: Password;

  constructor(crypto: Crypto) {
    this.#crypto = crypto;
    this.empty = new Password("", crypto);
  }

  /** Forgets the hashes that the latest configuration has not used. */
  beginConfiguration(): void {
    this.#formerByHash = this.#byHash;
    this.#byHash = new Map();
  }

  of(user: UserOptions): Password {
    const secret = user.password ?? "";
    return isBcryptHash(secret)
      ? this.ofSecret(secret)
      : this.#known.getOrInsertComputed(user, () => this.ofSecret(secret));
  }

  ofSecret(secret: string): Password {
    const create = (): Password =>
      this.#formerByHash.get(secret) ?? new Password(secret, this.#crypto);
    return isBcryptHash(secret) ? this.#byHash.getOrInsertComputed(secret, create) : create();
  }
}
