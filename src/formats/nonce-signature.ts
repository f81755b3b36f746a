// Signs and verifies the nonce of a login with an Ed25519 or ML-DSA nkey. An ML-DSA signature is
// bound to the kind of connection, and its result is a promise.

import { accepted, type Result, refused } from "../base/result.ts";
import { utf8Bytes } from "../base/text.ts";
import type { Crypto } from "../ports/crypto.ts";
import { decodeMlDsaNkey, decodeMlDsaSeed, encodeMlDsaNkey } from "./ml-dsa-nkey.ts";
import { decodeNkeySeed, decodePublicNkey, encodePublicNkey } from "./nkey.ts";

export type NonceSigner = "client" | "leaf" | "proxy";

export interface SignedNonce {
  /** The public nkey. */
  readonly key: string;
  readonly signature: string;
}

const unverified = "Signature not verified";

function contextOf(signer: NonceSigner): string {
  return `NATS ${signer} auth nonce v1`;
}

/**
 * Verifies a signature over the nonce with the algorithm of the key. Returns the reason for
 * failure, or null if it is valid.
 */
export function loginSignatureError(
  crypto: Crypto,
  signer: NonceSigner,
  { key, signature }: SignedNonce,
  nonce: string,
): string | null | Promise<string | null> {
  const decoded = decodeMlDsaNkey(key);
  if (decoded === null) {
    return signatureError(crypto, key, nonce, signature);
  }
  const bytes = readSignature(signature, nonce);
  return bytes.ok
    ? crypto.mlDsa
        .verifyInContext(decoded, contextOf(signer), utf8Bytes(nonce), bytes.value)
        .then((isVerified) => (isVerified ? null : unverified))
    : bytes.refusal;
}

/** Like `loginSignatureError`, for Ed25519 keys only. */
export function signatureError(
  crypto: Crypto,
  publicKey: string,
  nonce: string,
  signature: string,
): string | null {
  const bytes = readSignature(signature, nonce);
  if (!bytes.ok) {
    return bytes.refusal;
  }
  const decoded = decodePublicNkey(publicKey);
  if (decoded === null || decoded.role === "curve") {
    return "User nkey not valid";
  }
  const isVerified =
    bytes.value.length === 64 && crypto.verifyEd25519(decoded.key, utf8Bytes(nonce), bytes.value);
  return isVerified ? null : unverified;
}

/** Accepts unpadded base64url or standard base64. */
function readSignature(signature: string, nonce: string): Result<Uint8Array, string> {
  if (signature === "") {
    return refused("Signature missing");
  }
  // The client received INFO before any nkeys were configured. A signature over an empty nonce
  // could be replayed, so it proves nothing.
  if (nonce === "") {
    return refused("Nonce missing");
  }
  for (const alphabet of ["base64url", "base64"] as const) {
    try {
      return accepted(Uint8Array.fromBase64(signature, { alphabet }));
    } catch {
      // Try the other alphabet.
    }
  }
  return refused("Signature not valid base64");
}

/** Signs a server's nonce with an encoded seed. Returns null if the seed is malformed. */
export function signNonce(
  seed: string,
  nonce: string,
  signer: NonceSigner,
  crypto: Crypto,
): SignedNonce | Promise<SignedNonce> | null {
  const postQuantum = decodeMlDsaSeed(seed);
  if (postQuantum !== null) {
    const { role, algorithm, seed: secret } = postQuantum;
    const key = encodeMlDsaNkey({
      role,
      algorithm,
      key: crypto.mlDsa.publicKey(algorithm, secret),
    });
    return crypto.mlDsa
      .signInContext(algorithm, secret, contextOf(signer), utf8Bytes(nonce))
      .then((signature) => signedWith(key, signature));
  }
  const decoded = decodeNkeySeed(seed);
  return (
    decoded &&
    signedWith(
      encodePublicNkey(decoded.role, crypto.ed25519PublicKey(decoded.seed)),
      crypto.signEd25519(decoded.seed, utf8Bytes(nonce)),
    )
  );
}

function signedWith(key: string, signature: Uint8Array): SignedNonce {
  return { key, signature: signature.toBase64({ alphabet: "base64url", omitPadding: true }) };
}
