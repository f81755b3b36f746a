// Declares the `midge.*` metadata keys that are not settings, because Midge writes them itself, and
// describes the keys that look like a setting but have no effect.

import { nearestWord } from "../base/nearest-word.ts";
import { type AssetKind, settingsOf } from "./metadata-settings.ts";

export const extensionKeys = {
  /** `midge migrate` sets these on streams. */
  migration: {
    copy: "midge.migrate.copy",
    closed: "midge.migrate.closed",
    schedules: "midge.migrate.schedules",
    sources: "midge.migrate.sources",
    keepsExpired: "midge.migrate.keeps_expired",
  },
  /** A stream that is created from a definition has this until its consumers exist. */
  definitions: { pendingRetention: "midge.definitions.pending_retention" },
  /** Consumer info has these while dead letters are waiting to be stored. */
  deadLetterStatus: {
    waiting: "midge.dead_letter.waiting",
    problem: "midge.dead_letter.problem",
  },
  /** Consumer info has these for a consumer with ordering per key. */
  orderStatus: {
    status: "midge.order.status",
    keysInFlight: "midge.order.keys_in_flight",
    backlogged: "midge.order.held",
    blockedKeys: "midge.order.blocked_keys",
    limit: "midge.order.limit",
    longestBlocked: "midge.order.longest_blocked",
  },
  /** Consumer info has these for a fair consumer. */
  fairStatus: {
    status: "midge.fair.status",
    waitingKeys: "midge.fair.waiting_keys",
    limit: "midge.fair.limit",
    topKeys: "midge.fair.top_keys",
  },
} as const;

/** Stream info has keys with this prefix for a tiered stream. */
export const tierStatusPrefix = "midge.tier.status.";

/** The most ignored keys that are reported for one stream or consumer. */
const maxReportedKeys = 5;
/** An ignored key is truncated to this length before it is compared and reported. */
const maxReportedKeyLength = 64;

/** Whether the server adds this key to the metadata in its replies. */
export function isStatusKey(key: string): boolean {
  return (
    key.startsWith(tierStatusPrefix) ||
    keysOf("deadLetterStatus").includes(key) ||
    keysOf("orderStatus").includes(key) ||
    keysOf("fairStatus").includes(key)
  );
}

/** Returns a warning for each key that seems meant for Midge, but is no setting of this asset. */
export function ignoredKeyWarnings(
  kind: AssetKind,
  metadata: Readonly<Record<string, string>> | null,
): readonly string[] {
  const isKnown = (key: string): boolean =>
    [kind, "migration" as const, "definitions" as const].some((group) =>
      keysOf(group).includes(key),
    ) || isStatusKey(key);
  return Object.keys(metadata ?? {})
    .filter((key) => /^[ _]?midge[._-]/i.test(key) && !isKnown(key))
    .slice(0, maxReportedKeys)
    .map((key) => warningFor(kind, key.slice(0, maxReportedKeyLength)));
}

function warningFor(kind: AssetKind, key: string): string {
  const other = kind === "stream" ? "consumer" : "stream";
  const problem = `metadata key ${JSON.stringify(key)} has no effect`;
  if (keysOf(other).includes(key)) {
    return `${problem} on a ${kind} (it is a ${other} setting)`;
  }
  const settings = keysOf(kind);
  const nearest = nearestWord(key, settings) ?? settings.find((one) => one.startsWith(key));
  return nearest === undefined
    ? `${problem} (the ${kind} settings are ${settings.join(", ")})`
    : `${problem} (did you mean "${nearest}"?)`;
}

function keysOf(group: AssetKind | keyof typeof extensionKeys): readonly string[] {
  return group === "stream" || group === "consumer"
    ? settingsOf(group).map(({ key }) => key)
    : Object.values(extensionKeys[group]);
}
