// Defines the stream that the client libraries expect behind a key-value bucket or an object store.

import { bigNanosPerSecond } from "../base/time-units.ts";
import type { JsonObject } from "../formats/json-fields.ts";

/** The client libraries reject a bucket that keeps more values per key. */
export const maxHistory = 64;

/** The duplicate window of a new bucket or stream, unless its `max_age` is shorter. */
export const defaultWindowNanos: bigint = 120n * bigNanosPerSecond;

const shared = { discard: "new", allow_direct: true, allow_rollup_hdrs: true };

export function keyValueConfig(bucket: string): JsonObject {
  return {
    ...shared,
    name: `KV_${bucket}`,
    subjects: [`$KV.${bucket}.>`],
    max_msgs_per_subject: 1,
    deny_delete: true,
  };
}

export function objectStoreConfig(bucket: string): JsonObject {
  return { ...shared, name: `OBJ_${bucket}`, subjects: [`$O.${bucket}.C.>`, `$O.${bucket}.M.>`] };
}
