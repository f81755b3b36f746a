// Validates the format and checksum of the public nkeys and user seeds in a configuration. It does not verify signatures.

export type PublicKeyRole = "account" | "curve" | "operator" | "user";

const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const keyForm = /^[A-Z2-7]{56}$/;
const seedForm = /^SU[A-Z2-7]{56}$/;
/** The prefix byte of each role. In base32 it makes the key start with A, X, O or U. */
const prefixes: Readonly<Record<PublicKeyRole, number>> = {
  account: 0,
  curve: 23 << 3,
  operator: 14 << 3,
  user: 20 << 3,
};

/** The prefixes of keys that can sign: accounts, operators, users, servers and clusters. */
const signerPrefixes: readonly number[] = [0, 14 << 3, 20 << 3, 13 << 3, 2 << 3];

/** The two prefix bytes of a user seed: five bits that mark a seed, followed by the user prefix. */
const userSeed = [(18 << 3) | (prefixes.user >> 5), (prefixes.user & 31) << 3];

/** A public key is a prefix byte, 32 key bytes and a checksum, encoded in base32. */
export function isPublicKey(text: string, role: PublicKeyRole): boolean {
  return keyForm.test(text) && isWhole(bytesOf(text), [prefixes[role]]);
}

export function isSignerKey(text: string): boolean {
  return keyForm.test(text) && signerPrefixes.some((prefix) => isWhole(bytesOf(text), [prefix]));
}

/** A seed has the same layout as a public key, but with two prefix bytes. */
export function isUserSeed(text: string): boolean {
  return seedForm.test(text) && isWhole(bytesOf(text), userSeed);
}

function isWhole(bytes: readonly number[], prefix: readonly number[]): boolean {
  const checksum = (bytes.at(-2) ?? 0) | ((bytes.at(-1) ?? 0) << 8);
  return (
    prefix.every((byte, at) => bytes[at] === byte) && checksumOf(bytes.slice(0, -2)) === checksum
  );
}

function bytesOf(text: string): readonly number[] {
  const bytes: number[] = [];
  let buffer = 0;
  let bits = 0;
  for (const letter of text) {
    buffer = ((buffer << 5) | alphabet.indexOf(letter)) & 0xfff;
    bits += 5;
    if (bits >= 8) {
      bits -= 8;
      bytes.push((buffer >> bits) & 255);
    }
  }
  return bytes;
}

/** Computes CRC-16/XMODEM. */
function checksumOf(bytes: readonly number[]): number {
  let crc = 0;
  for (const byte of bytes) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) {
      crc = (crc & 0x8000) === 0 ? crc << 1 : (crc << 1) ^ 0x1021;
    }
    crc &= 0xffff;
  }
  return crc;
}
