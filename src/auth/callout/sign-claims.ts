// Encodes claims as a JWT and signs it with an nkey seed.

import type { Crypto } from "../../ports/crypto.ts";

const encoder: TextEncoder = new TextEncoder();

export function signClaims(
  crypto: Crypto,
  seed: Uint8Array,
  claims: Readonly<Record<string, unknown>>,
): string {
  // The JWT ID is a hash of all other claims.
  const jti = crypto.sha256(encoder.encode(JSON.stringify(claims))).toHex();
  const header = encoded(encoder.encode('{"typ":"JWT","alg":"ed25519-nkey"}'));
  const text = `${header}.${encoded(encoder.encode(JSON.stringify({ ...claims, jti })))}`;
  return `${text}.${encoded(crypto.signEd25519(seed, encoder.encode(text)))}`;
}

function encoded(bytes: Uint8Array): string {
  return bytes.toBase64({ alphabet: "base64url", omitPadding: true });
}
