// Generates unique identifiers, such as NUIDs and inbox suffixes, from a random source that the caller supplies.

import type { Brand } from "./brand.ts";

/** 22 characters of base62. */
export type Nuid = Brand<string, "Nuid">;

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

/** Returns a random string of letters and digits. */
export function newToken(source: IntegerSource, length: number): string {
  return draw(source, base62, length);
}

export function newNuid(source: IntegerSource): Nuid {
  return draw(source, base62, 22) as Nuid;
}
