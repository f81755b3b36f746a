// Provides HPKE in base mode (RFC 9180) with the X-Wing KEM, HKDF-SHA256 and AES-256-GCM, through
// the `hpke` library. The library cannot create X-Wing private keys on Bun, whose Web Crypto lacks
// SHAKE256, so the recipient's half of the KEM is implemented here.

import {
  createHash,
  createPrivateKey,
  createPublicKey,
  diffieHellman,
  type KeyObject,
  subtle,
} from "node:crypto";
import type { CipherSuite, KEM, Key } from "hpke";
import type { XWing } from "../../ports/crypto.ts";

const mlKem = "ML-KEM-768";
const mlKemBytes = { seed: 64, publicKey: 1184, ciphertext: 1088 } as const;
const exportedBytes = 32;

/** The bytes that precede each raw key in its DER encoding. */
const derPrefixes = {
  mlKemSeed: "3054020100300b060960864801650304040204428040",
  x25519Secret: "302e020100300506032b656e04220420",
  x25519Public: "302a300506032b656e032100",
} as const;

const combinerLabel: Buffer = Buffer.from("5c2e2f2f5e5c", "hex");
/** Stands for the private key in calls of the library, which only passes it on to `Decap`. */
const keyHandle: Key = {
  algorithm: { name: "MLKEM768-X25519" },
  extractable: false,
  type: "private",
};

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

async function decapsulate(secret: Uint8Array, encapsulated: Uint8Array): Promise<Uint8Array> {
  const pkcs8 = der("mlKemSeed", secret.subarray(0, mlKemBytes.seed));
  const key = await subtle.importKey("pkcs8", pkcs8, mlKem, false, ["decapsulateBits"]);
  const ciphertext = Buffer.from(encapsulated.subarray(0, mlKemBytes.ciphertext));
  const sharedKey = new Uint8Array(await subtle.decapsulateBits(mlKem, key, ciphertext));
  const own = privateKey("x25519Secret", secret.subarray(mlKemBytes.seed));
  const peer = encapsulated.subarray(mlKemBytes.ciphertext);
  const parts = [sharedKey, exchange(own, peer), peer, rawPublicKey(own, 32), combinerLabel];
  return new Uint8Array(createHash("sha3-256").update(Buffer.concat(parts)).digest());
}

/** The library is loaded on first use, because few servers need it. */
async function suiteWith(overrides: Partial<KEM> = {}): Promise<CipherSuite> {
  const hpke = await import("hpke");
  const kem = (): KEM => ({ ...hpke.KEM_MLKEM768_X25519(), ...overrides });
  return new hpke.CipherSuite(kem, hpke.KDF_HKDF_SHA256, hpke.AEAD_AES_256_GCM);
}

export const bunXWing: XWing = {
  publicKey(secret) {
    const seed = secret.subarray(0, mlKemBytes.seed);
    return Buffer.concat([
      rawPublicKey(privateKey("mlKemSeed", seed), mlKemBytes.publicKey),
      rawPublicKey(privateKey("x25519Secret", secret.subarray(mlKemBytes.seed)), 32),
    ]);
  },

  async sender(recipient, info) {
    const suite = await suiteWith();
    try {
      const key = await suite.DeserializePublicKey(recipient);
      const { encapsulatedSecret, ctx } = await suite.SetupSender(key, { info });
      return {
        encapsulated: encapsulatedSecret,
        exportSecret: (label) => ctx.Export(label, exportedBytes),
        seal: (associated, bytes) => ctx.Seal(bytes, associated),
      };
    } catch {
      return null;
    }
  },

  async recipient(secret, info, encapsulated) {
    const suite = await suiteWith({ Decap: (bytes) => decapsulate(secret, bytes) });
    try {
      const context = await suite.SetupRecipient(keyHandle, encapsulated, { info });
      return {
        exportSecret: (label) => context.Export(label, exportedBytes),
        open: (associated, sealed) => context.Open(sealed, associated).catch(() => null),
      };
    } catch {
      return null;
    }
  },
};
