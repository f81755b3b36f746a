// Whether a text is a public nkey of a role, or the seed of a user, for keys that stand in a configuration. Nothing is signed
// or verified here.

export type PublicKeyRole = "account" | "curve" | "operator" | "user";

const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const keyForm = /^[A-Z2-7]{56}$/;
const seedForm = /^SU[A-Z2-7]{56}$/;
/** The prefix byte of each role, before its checksum: the first letter of the text is A, X, O or U. */
const prefixes: Readonly<Record<PublicKeyRole, number>> = {
  account: 0,
  curve: 23 << 3,
  operator: 14 << 3,
  user: 20 << 3,
};

/** Those that sign: of accounts, operators, users, servers and clusters. */
const signerPrefixes: readonly number[] = [0, 14 << 3, 20 << 3, 13 << 3, 2 << 3];

/** Of a seed: that it is one and, behind three bits, of what. */
const userSeed = [(18 << 3) | (prefixes.user >> 5), (prefixes.user & 31) << 3];

/** Prefix byte, 32 bytes of key and a checksum, in base32. */
export function isPublicKey(text: string, role: PublicKeyRole): boolean {
  return keyForm.test(text) && isWhole(bytesOf(text), [prefixes[role]]);
}

export function isSignerKey(text: string): boolean {
  return keyForm.test(text) && signerPrefixes.some((prefix) => isWhole(bytesOf(text), [prefix]));
}

/** The same with two bytes in front. */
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

/** CRC-16 of XMODEM. */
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
