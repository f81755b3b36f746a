// Encodes nkey seeds, which the server only ever reads.

import type { MlDsaSeed } from "../../src/formats/ml-dsa-nkey.ts";
import { encodeNkeyPayload, type NkeyRole, rolePrefixes } from "../../src/formats/nkey.ts";

/** The ten bits that encode as "S" and the role's letter, padded to two bytes. */
function prefixOf(role: NkeyRole): readonly [number, number] {
  return [0x90 | (rolePrefixes[role] >> 5), (rolePrefixes[role] & 31) << 3];
}

export function encodeNkeySeed(role: NkeyRole, seed: Uint8Array): string {
  return encodeNkeyPayload(Uint8Array.of(...prefixOf(role), ...seed));
}

/** The prefix continues with the bits of "PQ" and of the algorithm's digit. */
export function encodeMlDsaSeed({ role, algorithm, seed }: MlDsaSeed): string {
  const [first, second] = prefixOf(role);
  const digit = { "ML-DSA-44": 26, "ML-DSA-65": 27, "ML-DSA-87": 29 }[algorithm];
  return encodeNkeyPayload(
    Uint8Array.of(first, second | 0x1f, digit >> 1, (digit & 1) << 7, ...seed),
  );
}
