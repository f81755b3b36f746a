// Generates an asset's data key and wraps it for storage on disk. The wrapping key is derived from
// the server's key and the asset's name.

import { concatBytes, equalBytes } from "../../base/bytes.ts";
import { utf8Bytes } from "../../base/text.ts";
import type { CipherName, Ciphers } from "../../ports/crypto.ts";
import type { Random } from "../../ports/random.ts";

/**
 * The format version of a wrapped key, followed by the sizes of its fields in their stored order.
 */
const version = 1;
const idBytes = 8;
const saltBytes = 16;
export const nonceBytes: number = 12;
const keyBytes = 32;
export const tagBytes: number = 16;
const savedBytes = 2 + idBytes + saltBytes + nonceBytes + keyBytes + tagBytes;

export const cipherNumbers: Readonly<Record<CipherName, number>> = {
  "chacha20-poly1305": 1,
  "aes-256-gcm": 2,
};

/** Returns null for an unknown cipher number. */
export function cipherOf(number: number | undefined): CipherName | null {
  const found = Object.entries(cipherNumbers).find(([, known]) => known === number);
  return (found?.[0] ?? null) as CipherName | null;
}

/** The key that wraps the assets' keys, derived from the key text in the configuration. */
export class ServerKey {
  /** Identifies this key without revealing it. */
  readonly id: Uint8Array;
  readonly #ciphers: Ciphers;
  readonly #master: Uint8Array;

  constructor(ciphers: Ciphers, text: string) {
    this.#ciphers = ciphers;
    this.#master = ciphers.hmacSha256(utf8Bytes("midge jetstream key"), utf8Bytes(text));
    this.id = ciphers.hmacSha256(this.#master, utf8Bytes("id")).slice(0, idBytes);
  }

  /** Wraps an asset's key for storage. */
  save(cipher: CipherName, context: string, key: Uint8Array, random: Random): Uint8Array {
    const salt = random.bytes(saltBytes);
    const nonce = random.bytes(nonceBytes);
    const wrapping = this.#wrappingKey(salt, context);
    const sealed = this.#ciphers.seal(cipher, wrapping, nonce, key);
    const head = Uint8Array.of(version, cipherNumbers[cipher]);
    return concatBytes([head, this.id, salt, nonce, sealed]);
  }

  /** Whether `saved` was wrapped with this server key. */
  hasSaved(saved: Uint8Array): boolean {
    const id = saved.subarray(2, 2 + idBytes);
    return equalBytes(this.id, id);
  }

  /** Unwraps an asset's key. Returns null if it is damaged or belongs to another asset. */
  open(saved: Uint8Array, context: string): Uint8Array | null {
    const cipher = cipherOf(saved[1]);
    if (saved.length !== savedBytes || saved[0] !== version || cipher === null) {
      return null;
    }
    const salt = saved.subarray(2 + idBytes, 2 + idBytes + saltBytes);
    const nonce = saved.subarray(2 + idBytes + saltBytes, 2 + idBytes + saltBytes + nonceBytes);
    const sealed = saved.subarray(savedBytes - keyBytes - tagBytes);
    return this.#ciphers.open(cipher, this.#wrappingKey(salt, context), nonce, sealed);
  }

  #wrappingKey(salt: Uint8Array, context: string): Uint8Array {
    return this.#ciphers.hmacSha256(this.#master, concatBytes([salt, utf8Bytes(context)]));
  }
}

export function newAssetKey(random: Random): Uint8Array {
  return random.bytes(keyBytes);
}
