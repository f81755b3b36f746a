// Encodes and decodes post-quantum nkeys. Their text starts with the role, "PQ" and a digit for the
// ML-DSA parameter set. A public key has thousands of characters, so JWTs refer to it by its ID,
// which is a hash. The ID of an Ed25519 key is the key itself.

import type { MlDsa, MlDsaAlgorithm, MlDsaKey } from "../ports/crypto.ts";
import {
  decodeNkeyPayload,
  encodeNkeyPayload,
  isPublicNkey,
  type NkeyRole,
  rolePrefixes,
} from "./nkey.ts";

type SigningRole = Exclude<NkeyRole, "curve">;

export interface MlDsaNkey extends MlDsaKey {
  readonly role: SigningRole;
}

export interface MlDsaSeed {
  readonly role: SigningRole;
  readonly algorithm: MlDsaAlgorithm;
  readonly seed: Uint8Array;
}

type Form = "key" | "id" | "seed";

/**
 * `digit` is the base32 value of the character after "PQ". The other fields are lengths in bytes.
 */
const parameters = {
  "ML-DSA-44": { digit: 26, key: 1312, id: 32, seed: 32 },
  "ML-DSA-65": { digit: 27, key: 1952, id: 48, seed: 32 },
  "ML-DSA-87": { digit: 29, key: 2592, id: 64, seed: 32 },
} as const;

export const mlDsaAlgorithms: readonly MlDsaAlgorithm[] = ["ML-DSA-44", "ML-DSA-65", "ML-DSA-87"];
const roles: readonly SigningRole[] = ["account", "cluster", "operator", "server", "user"];
/** The length of an ML-DSA-87 public key. */
const longestText = 4156;
const [letterP, letterQ, letterS] = [15, 16, 18];

/** The five-bit letters, padded to whole bytes. In an ID, the first padding bit is set. */
function headerOf(form: Form, role: SigningRole, algorithm: MlDsaAlgorithm): readonly number[] {
  const letters = [rolePrefixes[role] >> 3, letterP, letterQ, parameters[algorithm].digit];
  const value = letters.reduce((sum, letter) => sum * 32 + letter, form === "seed" ? letterS : 0);
  const padded = form === "seed" ? value * 128 : value * 16 + (form === "id" ? 8 : 0);
  return (form === "seed" ? [24, 16, 8, 0] : [16, 8, 0]).map((shift) => (padded >>> shift) & 255);
}

function encode(
  form: Form,
  role: SigningRole,
  algorithm: MlDsaAlgorithm,
  bytes: Uint8Array,
): string {
  return encodeNkeyPayload(Uint8Array.of(...headerOf(form, role, algorithm), ...bytes));
}

/** Accepts only the canonical encoding, so that a key has exactly one text. */
function decode(form: Form, text: string): MlDsaNkey | null {
  const isCandidate = text.length <= longestText && text.startsWith("PQ", form === "seed" ? 2 : 1);
  const raw = isCandidate ? decodeNkeyPayload(text) : null;
  if (raw === null || encodeNkeyPayload(raw) !== text) {
    return null;
  }
  for (const algorithm of mlDsaAlgorithms) {
    for (const role of roles) {
      const header = headerOf(form, role, algorithm);
      const isWhole = raw.length === header.length + parameters[algorithm][form];
      if (isWhole && header.every((byte, at) => raw[at] === byte)) {
        return { role, algorithm, key: raw.subarray(header.length) };
      }
    }
  }
  return null;
}

export function encodeMlDsaNkey({ role, algorithm, key }: MlDsaNkey): string {
  return encode("key", role, algorithm, key);
}

/** Returns null if the text is not a full ML-DSA public key. An ID is not a key. */
export function decodeMlDsaNkey(text: string): MlDsaNkey | null {
  return decode("key", text);
}

export function decodeMlDsaSeed(text: string): MlDsaSeed | null {
  const decoded = decode("seed", text);
  return decoded && { role: decoded.role, algorithm: decoded.algorithm, seed: decoded.key };
}

/** Returns null if the text is not the ID of an ML-DSA key. */
export function decodeMlDsaId(text: string): Omit<MlDsaNkey, "key"> | null {
  return decode("id", text);
}

/** Whether the text is a full public key, Ed25519 or ML-DSA. */
export function isSigningNkey(text: string, role: SigningRole): boolean {
  return isPublicNkey(text, role) || decodeMlDsaNkey(text)?.role === role;
}

/** Whether the text is the ID of an Ed25519 or ML-DSA key. */
export function isNkeyId(text: string, role: SigningRole): boolean {
  return isPublicNkey(text, role) || decodeMlDsaId(text)?.role === role;
}

/** Returns the ID of an ML-DSA public key. Any other text is returned unchanged. */
export function nkeyIdOf(text: string, mlDsa: MlDsa): string {
  const decoded = decodeMlDsaNkey(text);
  if (decoded === null) {
    return text;
  }
  const { role, algorithm, key } = decoded;
  const hashed = Uint8Array.of(...headerOf("key", role, algorithm), ...key);
  return encode("id", role, algorithm, mlDsa.digest(algorithm, hashed));
}

/**
 * A post-quantum xkey: an X-Wing key to encrypt to, and an ML-DSA-44 key that authenticates the
 * sender.
 */
export interface XWingNkey {
  /** The header and both keys. */
  readonly whole: Uint8Array;
  readonly kemKey: Uint8Array;
  readonly signingKey: Uint8Array;
}

/** Encodes as "XPQW". */
const xWingHeader: readonly number[] = [0xbb, 0xe1, 0x60];
const xWingTextLength = 4053;

function splitXWing(whole: Uint8Array): XWingNkey {
  const end = whole.length - parameters["ML-DSA-44"].key;
  const kemKey = whole.subarray(xWingHeader.length, end);
  return { whole, kemKey, signingKey: whole.subarray(end) };
}

export function encodeXWingNkey(
  kemKey: Uint8Array,
  signingKey: Uint8Array,
): { readonly text: string; readonly key: XWingNkey } {
  const whole = Uint8Array.of(...xWingHeader, ...kemKey, ...signingKey);
  return { text: encodeNkeyPayload(whole), key: splitXWing(whole) };
}

/** Returns null if the text is not the canonical encoding of a full X-Wing public key. */
export function decodeXWingNkey(text: string): XWingNkey | null {
  const raw = text.length === xWingTextLength ? decodeNkeyPayload(text) : null;
  const isXWing = raw !== null && xWingHeader.every((byte, at) => raw[at] === byte);
  return isXWing && encodeNkeyPayload(raw) === text ? splitXWing(raw) : null;
}

/** Whether the text is a full public xkey, X25519 or X-Wing. */
export function isXkey(text: string): boolean {
  return isPublicNkey(text, "curve") || decodeXWingNkey(text) !== null;
}

/** The JWT algorithm name for a key or an ID. */
export function algorithmOfNkey(text: string): string {
  return (decodeMlDsaNkey(text) ?? decodeMlDsaId(text))?.algorithm ?? "ed25519-nkey";
}

/** An empty `allowed_algorithms` allows all. */
export function isAlgorithmAllowed(allowed: readonly string[], algorithm: string): boolean {
  return allowed.length === 0 || allowed.includes(algorithm);
}

/** Maps the IDs of the ML-DSA public keys among `texts` to those keys. */
export function keysById(texts: readonly string[], mlDsa: MlDsa): ReadonlyMap<string, string> {
  const pairs = texts.map((text) => [nkeyIdOf(text, mlDsa), text] as const);
  return new Map(pairs.filter(([id, text]) => id !== text));
}
