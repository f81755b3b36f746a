// Checks secrets against one bcrypt hash. Clients that send the same secret share a check, and the
// right secret is remembered as a keyed digest. The checks of one hash run one at a time, so
// guesses at one user take only one position in the server's queue.

import { Semaphore } from "../base/semaphore.ts";
import { utf8Bytes } from "../base/text.ts";
import type { Crypto } from "../ports/crypto.ts";

/** The number of different secrets that may wait for one hash. All but one of them are wrong. */
const maxGuessesPerHash = 4096;
/** The part of `maxGuessesPerHash` that one address may use. */
export const maxGuessesPerAddress = 256;

/** Null if the secret was not checked, because too many others are waiting. */
export type SecretMatch = boolean | null | Promise<boolean>;

export interface Claimant {
  readonly address: string;
  /** If it is aborted, the check may end early with false. */
  readonly signal?: AbortSignal | undefined;
  /** The check does not wait for those of other hashes, as the logins of clients do. */
  readonly isUrgent?: boolean;
}

interface SharedCheck {
  readonly result: Promise<boolean>;
  readonly cancellation: AbortController;
  claimants: number;
}

export class HashChecks {
  readonly #hash: string;
  readonly #crypto: Crypto;
  readonly #queue = new Semaphore(1);
  /** By the keyed digest of the secret. */
  readonly #pending: Map<string, SharedCheck> = new Map();
  readonly #pendingByAddress: Map<string, number> = new Map();
  #rightDigest: Uint8Array | null = null;

  constructor(hash: string, crypto: Crypto) {
    this.#hash = hash;
    this.#crypto = crypto;
  }

  /**
   * Once the right secret is remembered, a guesser learns from any delay that a guess is wrong. Two
   * rules keep the rate of guesses at that of bcrypt: such a guess is hashed even if its sender
   * leaves, and a full queue also turns away the right secret.
   */
  matches(given: string, claimant: Claimant): SecretMatch {
    const ofAddress = this.#pendingByAddress.get(claimant.address) ?? 0;
    if (ofAddress >= maxGuessesPerAddress || this.#queue.size >= maxGuessesPerHash) {
      return null;
    }
    const digest = this.#crypto.keyedDigest(utf8Bytes(this.#hash + given));
    if (this.#isRemembered(digest)) {
      return true;
    }
    const earlier = this.#pending.get(digest.toHex());
    const check =
      earlier?.cancellation.signal.aborted === false
        ? earlier
        : this.#begin(given, digest, claimant);
    check.claimants++;
    if (this.#rightDigest === null) {
      claimant.signal?.addEventListener("abort", () => {
        if (--check.claimants === 0) {
          check.cancellation.abort();
        }
      });
    }
    return check.result;
  }

  #isRemembered(digest: Uint8Array): boolean {
    return (
      this.#rightDigest !== null && this.#crypto.equalInConstantTime(digest, this.#rightDigest)
    );
  }

  #begin(given: string, digest: Uint8Array, { address, isUrgent }: Claimant): SharedCheck {
    const key = digest.toHex();
    const cancellation = new AbortController();
    const verify = async (): Promise<boolean> => {
      const { signal } = cancellation;
      if (
        !(signal.aborted || this.#isRemembered(digest)) &&
        (await this.#crypto.verifyBcrypt(utf8Bytes(given), this.#hash, signal, isUrgent))
      ) {
        this.#rightDigest = digest;
      }
      return this.#isRemembered(digest);
    };
    const result = this.#queue.run(verify).finally(() => {
      this.#count(address, -1);
      if (this.#pending.get(key) === check) {
        this.#pending.delete(key);
      }
    });
    const check: SharedCheck = { result, cancellation, claimants: 0 };
    this.#count(address, 1);
    this.#pending.set(key, check);
    return check;
  }

  #count(address: string, change: number): void {
    const count = (this.#pendingByAddress.get(address) ?? 0) + change;
    if (count === 0) {
      this.#pendingByAddress.delete(address);
    } else {
      this.#pendingByAddress.set(address, count);
    }
  }
}
