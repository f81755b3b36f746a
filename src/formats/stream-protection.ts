// Lists the changes of a stream's configuration that reduce what it keeps. The server logs them,
// and a protected stream refuses them. The dashboard uses the same list.

import { metadataSettings } from "./metadata-settings.ts";

export const protectedKey: string = metadataSettings.protected.key;

export function isProtected(
  metadata: Readonly<Record<string, unknown>> | null | undefined,
): boolean {
  return metadata?.[protectedKey] === "true";
}

const limitFields = ["max_msgs", "max_bytes", "max_msgs_per_subject", "max_age"] as const;

/** The fields of the JetStream API. A limit of 0 or less is none, and 0 replicas are one. */
export type ReducibleFields = Readonly<
  Record<(typeof limitFields)[number] | "num_replicas", number> & { retention: string }
>;

export type Reduction = {
  [Field in keyof ReducibleFields]: {
    readonly field: Field;
    readonly before: ReducibleFields[Field];
    readonly after: ReducibleFields[Field];
  };
}[keyof ReducibleFields];

/** Returns the lowered limits, a lower number of replicas, and any change of the retention. */
export function reductionsOf(former: ReducibleFields, next: ReducibleFields): readonly Reduction[] {
  const reductions: Reduction[] = limitFields
    .map((field) => ({ field, before: former[field], after: next[field] }))
    .filter(({ before, after }) => after > 0 && (before <= 0 || after < before));
  const replicas = Math.max(next.num_replicas, 1);
  if (replicas < former.num_replicas) {
    reductions.push({ field: "num_replicas", before: former.num_replicas, after: replicas });
  }
  if (next.retention !== former.retention) {
    reductions.push({ field: "retention", before: former.retention, after: next.retention });
  }
  return reductions;
}
