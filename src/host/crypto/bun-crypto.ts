// Implements bcrypt verification, Ed25519 and digests with Bun's built-in cryptography.

import {
  createHash,
  createHmac,
  createPrivateKey,
  createPublicKey,
  type KeyObject,
  randomBytes,
  sign,
  timingSafeEqual,
  verify,
} from "node:crypto";
import { availableParallelism } from "node:os";
import { Semaphore } from "../../base/semaphore.ts";
import type { Crypto, MlDsa } from "../../ports/crypto.ts";
import { occupyingThread } from "../shared-pool.ts";
import { bunMlDsa } from "./bun-ml-dsa.ts";

/** The bytes that precede the raw 32-byte key in the DER encoding of an Ed25519 key (RFC 8410). */
const privateKeyPrefix: Buffer = Buffer.from("302e020100300506032b657004220420", "hex");
const publicKeyPrefix: Buffer = Buffer.from("302a300506032b6570032100", "hex");

const bcryptPattern: RegExp = /^\$2[abxy]?\$(\d\d\$[./A-Za-z0-9]{53})$/;
const bcryptLongest = 72;

function privateKey(seed: Uint8Array): KeyObject {
  const key = Buffer.concat([privateKeyPrefix, seed]);
  return createPrivateKey({ key, format: "der", type: "pkcs8" });
}

/** This leaves a CPU for the event loop. */
const maxConcurrentChecks: number = Math.max(1, availableParallelism() - 1);

type VerifyPassword = (password: Uint8Array, hash: string) => Promise<boolean>;

const onThread: VerifyPassword = (password, hash) =>
  occupyingThread(Bun.password.verify(password, hash, "bcrypt"));

export class BunCrypto implements Crypto {
  readonly mlDsa: MlDsa = bunMlDsa;
  readonly #verifyPassword: VerifyPassword;
  /** The callers limit its size to one check for each configured hash. */
  readonly #checks = new Semaphore(maxConcurrentChecks);
  #digestKey: Buffer | null = null;

  /**
   * Callers that need deterministic scheduling can pass a `verifyPassword` that does not use a
   * thread.
   */
  constructor(verifyPassword: VerifyPassword = onThread) {
    this.#verifyPassword = verifyPassword;
  }

  async verifyBcrypt(
    password: Uint8Array,
    hash: string,
    signal?: AbortSignal,
    isUrgent = false,
  ): Promise<boolean> {
    const rest = bcryptPattern.exec(hash)?.[1];
    // Bun rejects an empty password, and no stored hash is meant to match one.
    if (rest === undefined || password.length === 0) {
      return false;
    }
    // Truncate, because Bun, unlike other bcrypt implementations, would pre-hash a longer password.
    // All version prefixes are treated as $2b$.
    const truncated = password.slice(0, bcryptLongest);
    return await this.#checks
      .run(() => !signal?.aborted && this.#verifyPassword(truncated, `$2b$${rest}`), isUrgent)
      .catch(() => false);
  }

  verifyEd25519(publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean {
    if (publicKey.length !== 32 || signature.length !== 64) {
      return false;
    }
    try {
      const key = Buffer.concat([publicKeyPrefix, publicKey]);
      const imported = createPublicKey({ key, format: "der", type: "spki" });
      return verify(null, message, imported, signature);
    } catch {
      return false;
    }
  }

  signEd25519(seed: Uint8Array, message: Uint8Array): Uint8Array {
    return new Uint8Array(sign(null, message, privateKey(seed)));
  }

  ed25519PublicKey(seed: Uint8Array): Uint8Array {
    const exported = createPublicKey(privateKey(seed)).export({ format: "der", type: "spki" });
    return new Uint8Array(exported.subarray(publicKeyPrefix.length));
  }

  sha256(bytes: Uint8Array): Uint8Array {
    return new Uint8Array(createHash("sha256").update(bytes).digest());
  }

  keyedDigest(bytes: Uint8Array): Uint8Array {
    this.#digestKey ??= randomBytes(32);
    return new Uint8Array(createHmac("sha256", this.#digestKey).update(bytes).digest());
  }

  equalInConstantTime(a: Uint8Array, b: Uint8Array): boolean {
    return a.length === b.length && timingSafeEqual(a, b);
  }
}
