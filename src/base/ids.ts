// Generates unique identifiers, such as NUIDs and inbox suffixes, from a random source that the
// caller supplies.

import type { Brand } from "./brand.ts";

/** 22 characters of base62. */
export type Nuid = Brand<string, "Nuid">;

export const base62 = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/** A source of random integers. The `Random` port satisfies it. */
export interface IntegerSource {
  below(bound: number): number;
}

/** Returns a random string of letters and digits. */
export function newToken(source: IntegerSource, length: number): string {
  let text = "";
  for (let index = 0; index < length; index++) {
    text += base62.charAt(source.below(base62.length));
  }
  return text;
}

export function newNuid(source: IntegerSource): Nuid {
  return newToken(source, 22) as Nuid;
}

/**
 * Spells the first `length` bytes of a digest as letters and digits, as nats-server does for the
 * hashes in its subjects.
 */
export function digestToken(digest: Uint8Array, length: number): string {
  return Array.from(digest.subarray(0, length), (byte) => base62.charAt(byte % base62.length)).join(
    "",
  );
}
