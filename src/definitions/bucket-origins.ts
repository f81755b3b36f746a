// Converts the mirror or the sources of a bucket to the stream settings that the client libraries
// create for them.

import { defaultWindowNanos } from "../client/bucket-config.ts";
import { isJsonObject, type JsonObject } from "../formats/json-fields.ts";
import type { Definition } from "./definition.ts";
import { integerIn } from "./field-kinds.ts";
import { isCopy, isLowered } from "./update-rules.ts";

export type Settings = Pick<Definition, "given" | "initial">;

const prefix = "KV_";

export function withBucketOrigins(bucket: string, { given, initial }: Settings): Settings {
  const { mirror, sources, max_age } = given;
  const isMirror = isJsonObject(mirror);
  const isShortLived = isLowered(Number(defaultWindowNanos), max_age);
  return {
    given: {
      ...given,
      ...(isMirror && { mirror: { ...mirror, name: `${prefix}${bucketOf(mirror)}` } }),
      // A promoted mirror needs the subjects of a bucket.
      ...(mirror === null && { subjects: initial["subjects"] }),
      ...(Array.isArray(sources) && {
        sources: sources.filter(isJsonObject).map((source) => sourceOf(bucket, source)),
      }),
    },
    initial: {
      ...initial,
      ...(isMirror && { subjects: undefined, mirror_direct: true }),
      // The server gives only other streams a default window.
      ...(isCopy(given) && {
        duplicate_window: Number(isShortLived ? integerIn(max_age) : defaultWindowNanos),
      }),
    },
  };
}

/** Names a stored mirror and sources as buckets. This loses any transforms of the user's own. */
export function withBucketNames(config: JsonObject): JsonObject {
  const { mirror, sources } = config;
  const named = (origin: JsonObject): JsonObject => ({ ...origin, name: bucketOf(origin) });
  return {
    ...config,
    ...(isJsonObject(mirror) && { mirror: named(mirror) }),
    ...(Array.isArray(sources) && {
      sources: sources.filter(isJsonObject).map((one) => named({ ...one, subject_transforms: [] })),
    }),
  };
}

/** A source with transforms of its own is used as it is written, and may be any stream. */
function sourceOf(bucket: string, source: JsonObject): JsonObject {
  if (hasTransforms(source)) {
    return source;
  }
  const origin = bucketOf(source);
  const transform = { src: `$KV.${origin}.>`, dest: `$KV.${bucket}.>` };
  return {
    ...source,
    name: `${prefix}${origin}`,
    ...(origin !== bucket && { subject_transforms: [transform] }),
  };
}

function hasTransforms({ subject_transforms }: JsonObject): boolean {
  return Array.isArray(subject_transforms) && subject_transforms.length > 0;
}

function bucketOf({ name = "" }: JsonObject): string {
  return String(name).replace(/^KV_/, "");
}
