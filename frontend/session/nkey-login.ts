// Signs a login with a user's nkey. The seed never leaves the page: the server receives the public
// key or JWT, and the signature.

import { getPublicKey, hashes, sign } from "@noble/ed25519";
import { sha512 } from "@noble/hashes/sha2.js";

// Browsers provide Ed25519 only on pages loaded over HTTPS, so a library is used.
hashes.sha512 = sha512;

const letters = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const bitsPerLetter = 5;
const seedBytes = 32;
const userPrefix = 160;
const credentialsForm = /-----BEGIN NATS USER JWT-----\s*(\S+)/;
const seedForm = /\bSU[A-Z2-7]{56}\b/;

function decoded(text: string): Uint8Array {
  const bytes: number[] = [];
  let bits = 0;
  let buffer = 0;
  for (const letter of text) {
    buffer = (buffer << bitsPerLetter) | letters.indexOf(letter);
    bits += bitsPerLetter;
    if (bits >= 8) {
      bits -= 8;
      bytes.push((buffer >> bits) & 0xff);
    }
    buffer &= 0xff;
  }
  return Uint8Array.from(bytes);
}

function encoded(bytes: readonly number[]): string {
  let text = "";
  let bits = 0;
  let buffer = 0;
  for (const byte of bytes) {
    buffer = (buffer << 8) | byte;
    bits += 8;
    while (bits >= bitsPerLetter) {
      bits -= bitsPerLetter;
      text += letters[(buffer >> bits) & 31];
    }
    buffer &= 0xff;
  }
  return bits === 0 ? text : text + letters[(buffer << (bitsPerLetter - bits)) & 31];
}

/** Computes the CRC-16/XMODEM that ends every nkey. */
function checksum(bytes: readonly number[]): number {
  let sum = 0;
  for (const byte of bytes) {
    sum ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) {
      sum = ((sum << 1) ^ (sum & 0x8000 ? 0x1021 : 0)) & 0xffff;
    }
  }
  return sum;
}

function publicName(seed: Uint8Array): string {
  const body = [userPrefix, ...getPublicKey(seed)];
  const sum = checksum(body);
  return encoded([...body, sum & 0xff, sum >> 8]);
}

function base64url(bytes: Uint8Array): string {
  const text = btoa(String.fromCharCode(...bytes));
  return text.replaceAll("+", "-").replaceAll("/", "_").replace(/=+$/, "");
}

/**
 * Returns the login fields for a seed or the text of a credentials file, or null if the text
 * contains no user seed.
 */
export function signedLogin(text: string, nonce: string): Readonly<Record<string, string>> | null {
  const seedText = seedForm.exec(text)?.[0];
  if (seedText === undefined) {
    return null;
  }
  const seed = decoded(seedText).slice(2, 2 + seedBytes);
  const sig = base64url(sign(new TextEncoder().encode(nonce), seed));
  const jwt = credentialsForm.exec(text)?.[1];
  return jwt === undefined ? { nkey: publicName(seed), sig } : { jwt, sig };
}
