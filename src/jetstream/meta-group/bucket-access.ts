// Describes which objects of tiered storage a server can read. The server advertises its bucket and
// the IDs of its JetStream keys as tags of its record in the meta group.

import type { MetaServer } from "./meta-entry.ts";

const bucketPrefix = "midge.bucket:";
const keysPrefix = "midge.keys:";

export interface BucketAccess {
  readonly url: string;
  /** The ID of `key`, followed by that of `prev_key` if there is one. */
  readonly keyIds: readonly string[];
}

export function bucketTags({ url, keyIds }: BucketAccess): readonly string[] {
  return [`${bucketPrefix}${url}`, `${keysPrefix}${keyIds.join(",")}`];
}

/**
 * Returns null for a server that is unknown, has no bucket, or is of a release without tiered
 * storage.
 */
export function bucketAccessOf(server: Pick<MetaServer, "tags"> | undefined): BucketAccess | null {
  const suffixOf = (prefix: string): string | undefined =>
    server?.tags.findLast((tag) => tag.startsWith(prefix))?.slice(prefix.length);
  const url = suffixOf(bucketPrefix);
  return url === undefined ? null : { url, keyIds: suffixOf(keysPrefix)?.split(",") ?? [] };
}

/**
 * Returns what keeps two servers from sharing objects, or null. During a rolling key rotation, the
 * key of one server is the previous key of the other.
 */
export function accessMismatch(
  one: BucketAccess | null,
  other: BucketAccess | null,
): "bucket" | "key" | null {
  if (one === null || one.url !== other?.url) {
    return "bucket";
  }
  const knows = ({ keyIds }: BucketAccess, { keyIds: [present = ""] }: BucketAccess): boolean =>
    keyIds.includes(present);
  return knows(one, other) || knows(other, one) ? null : "key";
}
