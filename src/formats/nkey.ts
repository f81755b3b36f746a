// Encodes and decodes nkeys: ed25519 and x25519 keys as text whose first letter gives the role. The
// text is base32 over a prefix byte, the key and a checksum.

export type NkeyRole = "account" | "cluster" | "curve" | "operator" | "server" | "user";

export interface PublicNkey {
  readonly role: NkeyRole;
  readonly key: Uint8Array;
}

export interface NkeySeed {
  readonly role: NkeyRole;
  readonly seed: Uint8Array;
}

const keyLength = 32;
const checksumLength = 2;

/** The first five bits determine the first letter: A, C, X, O, N, U. */
export const rolePrefixes: Readonly<Record<NkeyRole, number>> = {
  account: 0,
  cluster: 2 << 3,
  curve: 23 << 3,
  operator: 14 << 3,
  server: 13 << 3,
  user: 20 << 3,
};

const roles = Object.keys(rolePrefixes) as readonly NkeyRole[];

/** Encodes as the letter S. */
const seedPrefix = 18 << 3;

const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
/** The value of each letter by its character code, or -1. */
const digits: Int8Array = Int8Array.from({ length: 128 }, (_, code) =>
  alphabet.indexOf(String.fromCharCode(code)),
);

export function encodePublicNkey(role: NkeyRole, key: Uint8Array): string {
  return encodeNkeyPayload(Uint8Array.of(rolePrefixes[role], ...key));
}

/** Returns null if the text is not a public nkey. */
export function decodePublicNkey(text: string): PublicNkey | null {
  const raw = decodeNkeyPayload(text);
  const role = raw === null ? null : roleOf(raw[0] ?? -1);
  return raw === null || role === null || raw.length !== 1 + keyLength
    ? null
    : { role, key: raw.slice(1) };
}

export function isPublicNkey(text: string, role: NkeyRole): boolean {
  return decodePublicNkey(text)?.role === role;
}

/**
 * Recognizes the public keys, key IDs and seeds of ML-DSA and X-Wing by their prefix. It does not
 * validate them.
 */
export function isPostQuantumNkey(text: string): boolean {
  return /^S?[ACNOUX]PQ[235W][A-Z2-7]{50}/.test(text);
}

/**
 * Returns null if the text is not a seed. The seed's own prefix takes five bits, and its role's
 * prefix the next eight.
 */
export function decodeNkeySeed(text: string): NkeySeed | null {
  const raw = decodeNkeyPayload(text);
  const [first = 0, second = 0] = raw ?? [];
  const role = roleOf(((first & 7) << 5) | (second >> 3));
  return raw === null ||
    role === null ||
    (first & 248) !== seedPrefix ||
    raw.length !== 2 + keyLength
    ? null
    : { role, seed: raw.subarray(2) };
}

function roleOf(prefix: number): NkeyRole | null {
  return roles.find((role) => rolePrefixes[role] === prefix) ?? null;
}

export function encodeNkeyPayload(payload: Uint8Array): string {
  const checksum = crc16(payload);
  return base32(Uint8Array.of(...payload, checksum & 255, checksum >> 8));
}

/**
 * Returns the prefix and key without the checksum, or null if the encoding or checksum is invalid.
 */
export function decodeNkeyPayload(text: string): Uint8Array | null {
  const raw = bytesOfBase32(text);
  if (raw === null || raw.length < 2 + checksumLength) {
    return null;
  }
  const end = raw.length - checksumLength;
  const payload = raw.slice(0, end);
  return crc16(payload) === ((raw[end] ?? 0) | ((raw[end + 1] ?? 0) << 8)) ? payload : null;
}

/** CRC-16/XMODEM: polynomial 0x1021, initial value 0. */
function crc16(bytes: Uint8Array): number {
  let crc = 0;
  for (const byte of bytes) {
    // These shifts divide eight bits by the polynomial at once.
    const top = (crc >> 8) ^ byte;
    const quotient = top ^ (top >> 4);
    crc = ((crc << 8) ^ (quotient << 12) ^ (quotient << 5) ^ quotient) & 0xffff;
  }
  return crc;
}

function base32(bytes: Uint8Array): string {
  let text = "";
  let buffer = 0;
  let bits = 0;
  for (const byte of bytes) {
    buffer = ((buffer << 8) | byte) & 0xfff;
    for (bits += 8; bits >= 5; bits -= 5) {
      text += alphabet.charAt((buffer >> (bits - 5)) & 31);
    }
  }
  return bits === 0 ? text : text + alphabet.charAt((buffer << (5 - bits)) & 31);
}

function bytesOfBase32(text: string): Uint8Array | null {
  const bytes = new Uint8Array(Math.floor((text.length * 5) / 8));
  let length = 0;
  let buffer = 0;
  let bits = 0;
  for (let at = 0; at < text.length; at++) {
    const digit = digits[text.charCodeAt(at)] ?? -1;
    if (digit < 0) {
      return null;
    }
    buffer = ((buffer << 5) | digit) & 0xfff;
    bits += 5;
    if (bits >= 8) {
      bits -= 8;
      bytes[length++] = buffer >> bits;
    }
  }
  // Leftover bits only pad the last character. Like nats-server, the decoder ignores their value.
  return bits < 5 ? bytes : null;
}
