// Derives the configurations that a stream has during a migration. All progress is recorded in
// their metadata, so each step and its record are one atomic update, and the command keeps no state
// of its own.

import { fieldsIn } from "../client/account-survey.ts";
import { extensionKeys, isStatusKey } from "../formats/extension-keys.ts";
import {
  Fields,
  isJsonObject,
  type JsonObject,
  parseRelayedObject,
} from "../formats/json-fields.ts";
import {
  migrationCopyKey,
  migrationExpiryKey,
  migrationSchedulesKey,
  migrationSourcesKey,
} from "../protocol/migration-copy.ts";

export const subjectPrefix = "_MIGRATE";
export const temporaryPrefix = "_MIGRATE_";
export const feedConsumer = "migrate";
const closedKey: string = extensionKeys.migration.closed;
/** Servers and migrations add the keys with these prefixes to the metadata. */
const addedKey = /^(?:_nats|midge\.migrate)\./;

/** Marks the target's stream until it opens. */
export interface CopyMarker {
  readonly id: string;
  /** The creation time of the origin's stream, which tells it from another of the same name. */
  readonly origin: string;
  /** The messages up to this sequence have been compared with the origin's. */
  readonly verified: number;
}

/** Marks the origin's stream while it accepts no writes. */
export interface ClosedMarker {
  /** The settings that closing has replaced. */
  readonly settings: JsonObject;
  /** The address of the target, for the errors of the origin's server. */
  readonly target: string;
  /** The `pause_until` of each consumer that was paused already. */
  readonly pauses: JsonObject;
  /** The ID of the verified copy that may open; "" before that decision. */
  readonly movedTo: string;
  /** The last sequence of that copy when it was verified. */
  readonly last: number;
  /**
   * The status of each source that closing has removed, and the stream's last sequence at that
   * time.
   */
  readonly removedSources: readonly JsonObject[];
  readonly sourcedUpTo: number;
}

export interface CopyOptions {
  /** Keeps `max_bytes`, and with it the stream's reservation. */
  readonly isReserved: boolean;
  readonly keepsFirstSequence: boolean;
  /** Whether messages outlast their TTL until the copy opens. */
  readonly keepsExpired: boolean;
  readonly sourcePositions: JsonObject | null;
}

export function copyMarkerOf(config: JsonObject): CopyMarker | null {
  const fields = markerIn(config, migrationCopyKey);
  return (
    fields && {
      id: fields.string("id", ""),
      origin: fields.string("origin", ""),
      verified: fields.number("verified", 0),
    }
  );
}

export function closedMarkerOf(config: JsonObject): ClosedMarker | null {
  const fields = markerIn(config, closedKey);
  return (
    fields && {
      settings: fields.object("settings") ?? {},
      target: fields.string("target", ""),
      pauses: fields.object("pauses") ?? {},
      movedTo: fields.string("movedTo", ""),
      last: fields.number("last", 0),
      removedSources: fields.array("removedSources").filter(isJsonObject),
      sourcedUpTo: fields.number("sourcedUpTo", 0),
    }
  );
}

function markerIn(config: JsonObject, key: string): Fields | null {
  const parsed = parseRelayedObject(fieldsIn(new Fields(config), "metadata").string(key, ""));
  return parsed.ok ? new Fields(parsed.value) : null;
}

/**
 * The metadata of a stream or consumer as its owner set it, limited to the keys with this prefix.
 */
export function ownMetadata(config: JsonObject, prefix = ""): JsonObject {
  const entries = Object.entries(new Fields(config).object("metadata") ?? {});
  return Object.fromEntries(
    entries.filter(([key]) => key.startsWith(prefix) && !addedKey.test(key) && !isStatusKey(key)),
  );
}

/** The configuration that the origin's stream had before the migration. */
export function originalConfig(config: JsonObject): JsonObject {
  // Sealing sets the discard policy "new" by itself, and a request for a counter stream may not
  // have it.
  const discard = config["allow_msg_counter"] ? "old" : config["discard"];
  return { ...config, ...closedMarkerOf(config)?.settings, discard, metadata: ownMetadata(config) };
}

export function replicasOf(config: JsonObject): number {
  return Number(config["num_replicas"]) || 1;
}

export function sourcesOf(config: JsonObject): readonly JsonObject[] {
  return new Fields(config).array("sources").filter(isJsonObject);
}

/** The mirror or the sources. */
export function inputsOf(config: JsonObject): readonly JsonObject[] {
  return [config["mirror"], ...sourcesOf(config)].filter(isJsonObject);
}

/** The names of the streams of the same account that this one reads. */
export function localInputNames(config: JsonObject): readonly string[] {
  return inputsOf(config).flatMap((input) => (input["external"] ? [] : String(input["name"])));
}

/**
 * Whether the server itself may append to the stream: firings of schedules, delete markers, or the
 * messages of other streams.
 */
export function growsWhileClosed(config: JsonObject): boolean {
  return (
    Boolean(config["allow_msg_schedules"] || config["subject_delete_marker_ttl"]) ||
    inputsOf(config).length > 0
  );
}

/**
 * Neither a counter stream nor a mirror can be promoted from a mirror, so they are restored in one
 * piece.
 */
export function isRestoredWhole(config: JsonObject): boolean {
  return config["allow_msg_counter"] === true || isMirror(config);
}

export function isMirror(config: JsonObject): boolean {
  return isJsonObject(config["mirror"]);
}

export function closedSubject(config: JsonObject): string {
  return `${subjectPrefix}.closed.${config["name"]}`;
}

/**
 * Only `sources` stay, and a mirror has no subjects to replace. Direct gets end when the copy may
 * open, because their responses can be outdated from then on.
 */
export function closedConfig(
  original: JsonObject,
  marker: Omit<ClosedMarker, "settings">,
  sources: readonly JsonObject[],
  dropsRepublish: boolean,
): JsonObject {
  const direct = (key: string): JsonObject => ({
    [key]: marker.movedTo === "" && original[key] === true,
  });
  const replaced = isMirror(original)
    ? { ...direct("allow_direct"), ...direct("mirror_direct") }
    : {
        ...direct("allow_direct"),
        subjects: [closedSubject(original)],
        // The message that confirms the closing must reach the check of its expected sequence.
        ...(Number(original["max_msg_size"]) > 0 && {
          max_msg_size: Math.max(128, Number(original["max_msg_size"])),
        }),
        sources,
        // Without sources, the server would replace 0 with its default.
        duplicate_window: original["duplicate_window"] ?? 0,
        ...(dropsRepublish && { republish: null }),
      };
  const settings = Object.fromEntries(
    Object.keys(replaced).map((key) => [key, original[key] ?? null]),
  );
  return {
    ...original,
    ...replaced,
    metadata: { ...ownMetadata(original), [closedKey]: JSON.stringify({ ...marker, settings }) },
  };
}

export function feedPrefix(id: string): string {
  return `${subjectPrefix}.${id}`;
}

/**
 * The copy learns of removals late, so its limits could evict a message that the origin still has.
 * They are lifted, except where the oldest message of a subject is always removed first, as in a
 * bucket.
 */
export function copyConfig(
  original: JsonObject,
  marker: CopyMarker,
  { isReserved, keepsFirstSequence, keepsExpired, sourcePositions }: CopyOptions,
): JsonObject {
  const { retention, max_msgs_per_subject: perSubject } = original;
  const common = {
    ...original,
    sealed: false,
    deny_delete: false,
    deny_purge: false,
    republish: undefined,
    metadata: {
      ...ownMetadata(original, "midge.tier."),
      [migrationCopyKey]: JSON.stringify(marker),
      [migrationSchedulesKey]: original["allow_msg_schedules"] ? "true" : undefined,
      [migrationExpiryKey]: keepsExpired ? "true" : undefined,
      [migrationSourcesKey]: sourcePositions ? JSON.stringify(sourcePositions) : undefined,
    },
    retention: retention === "interest" ? "limits" : retention,
    max_consumers: -1,
    max_msg_size: -1,
  };
  if (isMirror(original)) {
    return common;
  }
  const unlimited = {
    ...common,
    sources: undefined,
    subject_transform: undefined,
    max_age: 0,
    max_msgs: -1,
    first_seq: keepsFirstSequence ? original["first_seq"] : undefined,
    max_bytes: isReserved ? original["max_bytes"] : -1,
    max_msgs_per_subject:
      perSubject === 1 || (retention === "limits" && original["deny_delete"]) ? perSubject : -1,
    discard_new_per_subject: undefined,
    // Otherwise an application that connects too early could read outdated values.
    allow_direct: false,
  };
  if (isRestoredWhole(original)) {
    return { ...unlimited, subjects: [closedSubject(original)] };
  }
  const prefix = feedPrefix(marker.id);
  return {
    ...unlimited,
    subjects: undefined,
    // A full copy must be able to evict the placeholder before its first message.
    discard: isReserved ? original["discard"] : "new",
    allow_atomic: undefined,
    allow_batched: undefined,
    allow_msg_schedules: undefined,
    subject_delete_marker_ttl: undefined,
    mirror_direct: false,
    mirror: {
      name: original["name"],
      external: { api: `${prefix}.api` },
      consumer: { name: feedConsumer, deliver_subject: `${prefix}.deliver` },
    },
  };
}
