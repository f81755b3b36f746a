// Computes the digest by which replicas compare their states. It guards against accidents, not against attackers. Servers of different
// releases compare digests, so a change to the function or to its inputs needs a new peer feature.

const fnvOffset = 0x811c9dc5;
const fnvPrime = 0x01000193;

/** The sum of the items' FNV-1a hashes, which does not depend on their order. */
export function unorderedDigest(items: readonly string[]): number {
  let sum = 0;
  for (const item of items) {
    let hash = fnvOffset;
    for (let at = 0; at < item.length; at++) {
      hash = Math.imul(hash ^ item.charCodeAt(at), fnvPrime);
    }
    // Without this step, opposite changes in the last characters of two items would cancel out.
    sum = (sum + Math.imul(hash ^ (hash >>> 15), fnvPrime)) >>> 0;
  }
  return sum;
}
