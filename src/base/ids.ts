// Generates unique identifiers, such as server IDs and inbox suffixes, from a random source that the caller supplies.

import type { Brand } from "./brand.ts";

/** A server ID as it appears in the protocol: 56 base32 characters starting with N. */
export type ServerId = Brand<string, "ServerId">;
/** 22 characters of base62. */
export type Nuid = Brand<string, "Nuid">;

const base32 = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const base62 = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/** A source of random integers. The `Random` port satisfies it. */
export interface IntegerSource {
  below(bound: number): number;
}

function draw(source: IntegerSource, alphabet: string, length: number): string {
  let text = "";
  for (let index = 0; index < length; index++) {
    text += alphabet.charAt(source.below(alphabet.length));
  }
  return text;
}

export function newServerId(source: IntegerSource): ServerId {
  return `N${draw(source, base32, 55)}` as ServerId;
}

/** Returns a random string of letters and digits. */
export function newToken(source: IntegerSource, length: number): string {
  return draw(source, base62, length);
}

export function newNuid(source: IntegerSource): Nuid {
  return draw(source, base62, 22) as Nuid;
}
