// Implements HPKE in base mode (RFC 9180) with the X-Wing KEM, HKDF-SHA256 and AES-256-GCM, by combining Bun's built-in primitives.
// Only Web Crypto, which is asynchronous, offers ML-KEM encapsulation.

import {
  createCipheriv,
  createDecipheriv,
  createHash,
  createHmac,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  type KeyObject,
  subtle,
} from "node:crypto";
import type { HpkeContext, XWing } from "../ports/crypto.ts";

const mlKem = "ML-KEM-768";
const mlKemBytes = { seed: 64, publicKey: 1184, ciphertext: 1088 } as const;
const tagBytes = 16;

/** The bytes that precede each raw key in its DER encoding. */
const derPrefixes = {
  mlKemSeed: "3054020100300b060960864801650304040204428040",
  mlKemPublic: "308204b2300b0609608648016503040402038204a100",
  x25519Secret: "302e020100300506032b656e04220420",
  x25519Public: "302a300506032b656e032100",
} as const;

/** "HPKE", followed by the identifiers of the KEM, the KDF and the cipher. */
const suite: Buffer = Buffer.from("48504b45647a00010002", "hex");
const combinerLabel: Buffer = Buffer.from("5c2e2f2f5e5c", "hex");
const empty: Uint8Array = new Uint8Array(0);

function der(kind: keyof typeof derPrefixes, key: Uint8Array): Buffer<ArrayBuffer> {
  return Buffer.concat([Buffer.from(derPrefixes[kind], "hex"), key]);
}

function privateKey(kind: "mlKemSeed" | "x25519Secret", secret: Uint8Array): KeyObject {
  return createPrivateKey({ key: der(kind, secret), format: "der", type: "pkcs8" });
}

function rawPublicKey(key: KeyObject, length: number): Uint8Array {
  return createPublicKey(key).export({ format: "der", type: "spki" }).subarray(-length);
}

/** Throws for a point of low order. */
function exchange(own: KeyObject, peer: Uint8Array): Uint8Array {
  const key = der("x25519Public", peer);
  const publicKey = createPublicKey({ key, format: "der", type: "spki" });
  return diffieHellman({ privateKey: own, publicKey });
}

function extract(salt: Uint8Array, label: string, input: Uint8Array): Uint8Array {
  const hmac = createHmac("sha256", salt).update("HPKE-v1").update(suite);
  return hmac.update(label).update(input).digest();
}

/** `length` is at most 32 bytes, which is one HKDF block. */
function expand(key: Uint8Array, label: string, info: Uint8Array, length: number): Uint8Array {
  const hmac = createHmac("sha256", key).update(Uint8Array.of(0, length)).update("HPKE-v1");
  hmac.update(suite).update(label).update(info).update(Uint8Array.of(1));
  return hmac.digest().subarray(0, length);
}

/** `parts` are the ML-KEM secret, the X25519 secret, the ephemeral X25519 key and the recipient's X25519 key. */
function contextOf(parts: readonly Uint8Array[], info: Uint8Array): HpkeContext {
  const shared = createHash("sha3-256").update(Buffer.concat(parts)).update(combinerLabel).digest();
  const secret = extract(shared, "secret", empty);
  const schedule = Buffer.concat([
    Uint8Array.of(0),
    extract(empty, "psk_id_hash", empty),
    extract(empty, "info_hash", info),
  ]);
  const key = expand(secret, "key", schedule, 32);
  const nonce = expand(secret, "base_nonce", schedule, 12);
  return {
    exportSecret: (label) => expand(expand(secret, "exp", schedule, 32), "sec", label, 32),
    seal(associated, bytes) {
      const cipher = createCipheriv("aes-256-gcm", key, nonce).setAAD(associated);
      return Buffer.concat([cipher.update(bytes), cipher.final(), cipher.getAuthTag()]);
    },
    open(associated, sealed) {
      try {
        const cipher = createDecipheriv("aes-256-gcm", key, nonce, { authTagLength: tagBytes });
        cipher.setAAD(associated).setAuthTag(sealed.subarray(-tagBytes));
        return Buffer.concat([cipher.update(sealed.subarray(0, -tagBytes)), cipher.final()]);
      } catch {
        return null;
      }
    },
  };
}

export const bunXWing: XWing = {
  publicKey(secret) {
    const seed = secret.subarray(0, mlKemBytes.seed);
    return Buffer.concat([
      rawPublicKey(privateKey("mlKemSeed", seed), mlKemBytes.publicKey),
      rawPublicKey(privateKey("x25519Secret", secret.subarray(mlKemBytes.seed)), 32),
    ]);
  },

  async sender(recipient, info, ephemeralSecret) {
    try {
      const spki = der("mlKemPublic", recipient.subarray(0, mlKemBytes.publicKey));
      const key = await subtle.importKey("spki", spki, mlKem, false, ["encapsulateBits"]);
      const { sharedKey, ciphertext } = await subtle.encapsulateBits(mlKem, key);
      const own = privateKey("x25519Secret", ephemeralSecret);
      const ephemeral = rawPublicKey(own, 32);
      const peer = recipient.subarray(mlKemBytes.publicKey);
      return {
        encapsulated: Buffer.concat([new Uint8Array(ciphertext), ephemeral]),
        context: contextOf([new Uint8Array(sharedKey), exchange(own, peer), ephemeral, peer], info),
      };
    } catch {
      return null;
    }
  },

  async recipient(secret, info, encapsulated) {
    try {
      const pkcs8 = der("mlKemSeed", secret.subarray(0, mlKemBytes.seed));
      const key = await subtle.importKey("pkcs8", pkcs8, mlKem, false, ["decapsulateBits"]);
      const ciphertext = Buffer.from(encapsulated.subarray(0, mlKemBytes.ciphertext));
      const sharedKey = new Uint8Array(await subtle.decapsulateBits(mlKem, key, ciphertext));
      const own = privateKey("x25519Secret", secret.subarray(mlKemBytes.seed));
      const peer = encapsulated.subarray(mlKemBytes.ciphertext);
      return contextOf([sharedKey, exchange(own, peer), peer, rawPublicKey(own, 32)], info);
    } catch {
      return null;
    }
  },
};
