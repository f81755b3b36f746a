// Builds the fatal alert that tells a client why its certificate was rejected. Bun completes the
// handshake whatever the certificate, and has no call that sends an alert, so the record is built
// here and written to the TCP connection.

import { createCipheriv, createHmac } from "node:crypto";
import { loadNobleChaCha } from "../libraries.ts";

/** Alert descriptions of RFC 8446, section 6. */
export const alert = {
  handshakeFailure: 40,
  badCertificate: 42,
  certificateExpired: 45,
  unknownCa: 48,
  internalError: 80,
  certificateRequired: 116,
} as const;

const fatal = 2;
const alertType = 21;
const applicationDataType = 23;
const nonceBytes = 12;
const tagBytes = 16;

/**
 * For TLS 1.2, while this side has not yet sent ChangeCipherSpec. That version has no
 * `certificate_required`.
 */
export function plaintextAlert(description: number): Uint8Array {
  const known = description === alert.certificateRequired ? alert.handshakeFailure : description;
  return Uint8Array.of(alertType, 3, 3, 0, 2, fatal, known);
}

/** For TLS 1.3, as the first record under the traffic secret (RFC 8446, sections 5.2 and 7.3). */
export function encryptedAlert(description: number, suite: string, secret: Uint8Array): Uint8Array {
  const hash = suite.endsWith("SHA384") ? "sha384" : "sha256";
  const key = expandLabel(hash, secret, "key", suite.includes("AES_128") ? 16 : 32);
  const nonce = expandLabel(hash, secret, "iv", nonceBytes);
  const content = Uint8Array.of(fatal, description, alertType);
  const header = Uint8Array.of(applicationDataType, 3, 3, 0, content.length + tagBytes);
  if (suite.includes("CHACHA20")) {
    return Buffer.concat([
      header,
      loadNobleChaCha().chacha20poly1305(key, nonce, header).encrypt(content),
    ]);
  }
  const cipher = createCipheriv(key.length === 16 ? "aes-128-gcm" : "aes-256-gcm", key, nonce);
  cipher.setAAD(header);
  return Buffer.concat([header, cipher.update(content), cipher.final(), cipher.getAuthTag()]);
}

/** HKDF-Expand-Label with an empty context, for at most one block of output. */
function expandLabel(hash: string, secret: Uint8Array, label: string, length: number): Uint8Array {
  const name = Buffer.from(`tls13 ${label}`);
  const info = Uint8Array.of(0, length, name.length, ...name, 0, 1);
  return Uint8Array.from(createHmac(hash, secret).update(info).digest().subarray(0, length));
}
