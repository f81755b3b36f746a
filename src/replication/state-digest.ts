// Computes the digest by which replicas compare their states. It guards against accidents, not
// against attackers. Servers of different releases compare digests, so a change to the function or
// to its inputs needs a new peer feature.

import { fnvOfCodeUnits, fnvPrime } from "../base/fnv.ts";

/** The sum of the items' FNV-1a hashes, which does not depend on their order. */
export function unorderedDigest(items: readonly string[]): number {
  let sum = 0;
  for (const item of items) {
    const hash = fnvOfCodeUnits(item);
    // Without this step, opposite changes in the last characters of two items would cancel out.
    sum = (sum + Math.imul(hash ^ (hash >>> 15), fnvPrime)) >>> 0;
  }
  return sum;
}
