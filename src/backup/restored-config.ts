// Derives the configuration of a restored stream from the saved one and the user's options.

import { keyValueConfig, objectStoreConfig } from "../client/bucket-config.ts";
import { Fields, type JsonObject, parseRelayedObject } from "../formats/json-fields.ts";
import { protectedKey } from "../formats/stream-protection.ts";
import type { SavedStream } from "./manifest.ts";

export interface RestoreOptions {
  /** The name of a copy to look at, or null. */
  readonly copyName: string | null;
  readonly replicas: number | null;
  readonly keepsExpired: boolean;
  readonly dropsSchedules: boolean;
  readonly dropsPlacement: boolean;
}

/** The settings through which a copy would take or send messages, or change by itself. */
const activeSettings: readonly string[] = [
  "subjects",
  "mirror",
  "mirror_direct",
  "sources",
  "republish",
  "subject_transform",
  "allow_msg_schedules",
  "subject_delete_marker_ttl",
];
const expirySettings: readonly string[] = ["max_age", "allow_msg_ttl", "subject_delete_marker_ttl"];
/** A stream with one of these keys changes its configuration later. */
const transitionKey = /^midge\.(?:migrate|definitions)\./;

export function savedConfigOf({ config }: SavedStream): JsonObject {
  const parsed = parseRelayedObject(config);
  return parsed.ok ? parsed.value : {};
}

export function restoredConfig(saved: SavedStream, options: RestoreOptions): JsonObject {
  const { copyName, replicas, keepsExpired, dropsSchedules, dropsPlacement } = options;
  const dropped = [
    ...(copyName === null ? [] : activeSettings),
    ...(keepsExpired ? expirySettings : []),
    ...(dropsSchedules ? ["allow_msg_schedules"] : []),
    ...(dropsPlacement ? ["placement"] : []),
  ];
  const kept = Object.entries(savedConfigOf(saved)).filter(([key]) => !dropped.includes(key));
  const config = {
    ...Object.fromEntries(kept),
    ...(replicas !== null && { num_replicas: replicas }),
  };
  if (copyName === null) {
    return config;
  }
  const metadata = new Fields(config).stringEntries("metadata");
  return {
    ...config,
    name: copyName,
    // Without subjects, the stream would capture the subject that equals its name.
    subjects: bucketOf(saved.name, copyName)?.["subjects"] ?? [`_RESTORED.${copyName}`],
    retention: "limits",
    metadata: Object.fromEntries(
      metadata.filter(([key]) => key !== protectedKey && !transitionKey.test(key)),
    ),
  };
}

/** The default configuration of the copy, if both names are those of the same kind of bucket. */
function bucketOf(name: string, copyName: string): JsonObject | null {
  const bucket = copyName.slice(copyName.indexOf("_") + 1);
  const areBoth = (prefix: string): boolean =>
    name.startsWith(prefix) && copyName.startsWith(prefix);
  if (areBoth("KV_")) {
    return keyValueConfig(bucket);
  }
  return areBoth("OBJ_") ? objectStoreConfig(bucket) : null;
}

/** Clients find a bucket's messages by subjects that contain its name. Null if none changes. */
export function subjectRenaming(
  name: string,
  copyName: string | null,
): ((subject: string) => string) | null {
  if (copyName === null || bucketOf(name, copyName) === null) {
    return null;
  }
  const bucket = copyName.slice(copyName.indexOf("_") + 1);
  return (subject) => subject.replace(/^(\$KV|\$O)\.[^.]+\./, (_, kind) => `${kind}.${bucket}.`);
}
