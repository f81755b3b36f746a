// Defines the metadata keys that mark a stream which `midge migrate` is still filling or has
// closed, and with which it passes the origin's state.

import { extensionKeys } from "../formats/extension-keys.ts";
import { parseGoTime } from "../formats/go-time.ts";
import { Fields, parseJsonObject } from "../formats/json-fields.ts";

export const migrationCopyKey: string = extensionKeys.migration.copy;
export const migrationSchedulesKey: string = extensionKeys.migration.schedules;
export const migrationSourcesKey: string = extensionKeys.migration.sources;
export const migrationExpiryKey: string = extensionKeys.migration.keepsExpired;
/**
 * With this header, the replies to `INFO` and `STREAM.INFO` have the field `midge_migration`,
 * the info of any consumer may have `passed_messages`, and `STREAM.MSG.GET` also reads a stream
 * that has moved.
 */
export const migrationHeader = "Midge-Migration";

export function isMigrationCopy(metadata: Readonly<Record<string, string>> | null): boolean {
  return metadata?.[migrationCopyKey] !== undefined;
}

/** Describes a stream that a cutover has closed at its origin. */
export interface Closure {
  /** Whether the target may have newer messages. */
  readonly hasMoved: boolean;
  /** The description of the error for a rejected request, which names the target. */
  readonly reason: string;
}

export function closureOf(metadata: Readonly<Record<string, string>> | null): Closure | null {
  const text = metadata?.[extensionKeys.migration.closed];
  const marker = text === undefined ? null : parseJsonObject(text);
  if (!marker?.ok) {
    return null;
  }
  const fields = new Fields(marker.value);
  const hasMoved = fields.string("movedTo", "") !== "";
  const target = fields.string("target", "") || "another server";
  return { hasMoved, reason: `stream ${hasMoved ? "has moved" : "is moving"} to ${target}` };
}

/**
 * A mirror cannot allow schedules. Such a copy indexes them without firing them, so that they run
 * when it opens.
 */
export function collectsSchedules(metadata: Readonly<Record<string, string>> | null): boolean {
  return metadata?.[migrationSchedulesKey] !== undefined;
}

/**
 * A mirror cannot place delete markers. Such a copy keeps the messages whose TTL has ended, so that
 * they get theirs when it opens.
 */
export function keepsExpired(metadata: Readonly<Record<string, string>> | null): boolean {
  return metadata?.[migrationExpiryKey] !== undefined && isMigrationCopy(metadata);
}

/**
 * The creation time of the origin's stream, by which mirrors and sources recognize the copy as the
 * same stream. Null for other streams.
 */
export function inheritedCreationNanos(
  metadata: Readonly<Record<string, string>> | null,
): bigint | null {
  const text = metadata?.[migrationCopyKey];
  const marker = text === undefined ? null : parseJsonObject(text);
  const nanos = marker?.ok ? parseGoTime(new Fields(marker.value).string("origin", "")) : null;
  return isCreationTime(nanos) ? nanos : null;
}

export function isCreationTime(nanos: bigint | null): nanos is bigint {
  return nanos !== null && nanos > 0n && nanos < 2n ** 63n;
}
