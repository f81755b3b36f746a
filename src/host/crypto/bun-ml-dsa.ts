// Implements ML-DSA with Bun's built-in cryptography. Only Web Crypto, which is asynchronous,
// supports context strings.

import { createHash, createPrivateKey, createPublicKey, sign, subtle, verify } from "node:crypto";
import type { MlDsa, MlDsaAlgorithm } from "../../ports/crypto.ts";

/**
 * The last byte of each algorithm's object identifier, in hexadecimal (RFC 9881), and the hash of
 * the same strength.
 */
const parameters = {
  "ML-DSA-44": { oid: "11", hash: "sha256" },
  "ML-DSA-65": { oid: "12", hash: "sha384" },
  "ML-DSA-87": { oid: "13", hash: "sha512" },
} as const;

function privateDer(algorithm: MlDsaAlgorithm, seed: Uint8Array): Buffer<ArrayBuffer> {
  const prefix = `3034020100300b06096086480165030403${parameters[algorithm].oid}04228020`;
  return Buffer.concat([Buffer.from(prefix, "hex"), seed]);
}

function publicJwk(alg: MlDsaAlgorithm, key: Uint8Array): Record<string, string> {
  return { kty: "AKP", alg, pub: key.toBase64({ alphabet: "base64url", omitPadding: true }) };
}

function inContext(name: MlDsaAlgorithm, context: string): { name: string; context: Buffer } {
  return { name, context: Buffer.from(context) };
}

export const bunMlDsa: MlDsa = {
  publicKey(algorithm, seed) {
    const key = createPrivateKey({
      key: privateDer(algorithm, seed),
      format: "der",
      type: "pkcs8",
    });
    const jwk: Record<string, unknown> = { ...createPublicKey(key).export({ format: "jwk" }) };
    return Uint8Array.fromBase64(String(jwk["pub"]), { alphabet: "base64url" });
  },

  digest(algorithm, bytes) {
    return new Uint8Array(createHash(parameters[algorithm].hash).update(bytes).digest());
  },

  sign(algorithm, seed, message) {
    const key = { key: privateDer(algorithm, seed), format: "der", type: "pkcs8" } as const;
    return new Uint8Array(sign(null, message, createPrivateKey(key)));
  },

  verify({ algorithm, key }, message, signature) {
    try {
      const imported = createPublicKey({ key: publicJwk(algorithm, key), format: "jwk" });
      return verify(null, message, imported, signature);
    } catch {
      return false;
    }
  },

  async verifyInContext({ algorithm, key }, context, message, signature) {
    try {
      const jwk = publicJwk(algorithm, key);
      const imported = await subtle.importKey("jwk", jwk, algorithm, false, ["verify"]);
      const how = inContext(algorithm, context);
      return await subtle.verify(how, imported, signature.slice(), message.slice());
    } catch {
      return false;
    }
  },

  async signInContext(algorithm, seed, context, message) {
    const der = privateDer(algorithm, seed);
    const key = await subtle.importKey("pkcs8", der, algorithm, false, ["sign"]);
    return new Uint8Array(await subtle.sign(inContext(algorithm, context), key, message.slice()));
  },
};
