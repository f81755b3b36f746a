// Reads and validates the stream metadata that moves old messages to the object store.

import { bigNanosPerMicro, bigNanosPerSecond } from "../../../base/time-units.ts";
import { tierStatusPrefix } from "../../../formats/extension-keys.ts";
import { parseGoDuration } from "../../../formats/go-time.ts";
import { metadataSettings } from "../../../formats/metadata-settings.ts";
import { parseInteger } from "../../../formats/sized-integer.ts";
import type { ApiError } from "../../api-error.ts";
import { invalid } from "./stream-check.ts";
import type { StreamConfig } from "./stream-config.ts";

export const tierPrefix = "midge.tier.";
const bytesKey: string = metadataSettings.tierLocalBytes.key;
const ageKey: string = metadataSettings.tierLocalAge.key;
const nanosPerDay: bigint = 86_400n * bigNanosPerSecond;

/**
 * How much of a stream stays on the local disk. One of the limits may be 0, which means no limit.
 */
export interface TierConfig {
  readonly maxLocalBytes: number;
  readonly maxLocalAgeMicros: number;
}

/**
 * Returns null if the stream is not tiered. That includes invalid settings, which a server that
 * ignored these keys may have stored.
 */
export function tierConfigOf(config: StreamConfig): TierConfig | null {
  const read = readTierConfig(config);
  return typeof read === "string" ? null : read;
}

/**
 * The most that a stream with `max_bytes` is meant to keep on each of its servers; 0 for a stream
 * without `max_bytes`.
 */
export function maxLocalBytesOf(config: StreamConfig): number {
  const { maxBytes } = config;
  return maxBytes > 0 ? Math.min(maxBytes, tierConfigOf(config)?.maxLocalBytes || maxBytes) : 0;
}

/**
 * The bytes that each replica reserves. A stream that is tiered by age alone has no known local
 * size, and reserves nothing.
 */
export function reservedBytesOf(config: StreamConfig): number {
  const maxLocalBytes = maxLocalBytesOf(config);
  return maxLocalBytes > 0 && tierConfigOf(config)?.maxLocalBytes !== 0 ? maxLocalBytes : 0;
}

export function disablesTier(former: StreamConfig, wanted: StreamConfig): boolean {
  return tierConfigOf(former) !== null && tierConfigOf(wanted) === null;
}

/**
 * Checks an update that `disablesTier` against the number of objects that the stream's leader has.
 */
export function disablingRefusal(objects: number): ApiError | null {
  return objects === 0
    ? null
    : invalid(
        "stream configuration update can not disable tiered storage while the bucket has messages of the stream; keep its midge.tier metadata, or purge them first",
      );
}

export function tierRefusal(config: StreamConfig): ApiError | null {
  const reason = ignoredTierReason(config);
  return reason === null ? null : invalid(reason);
}

/**
 * Returns why a stored configuration's settings have no effect, or null. Only a server that ignores
 * the keys stores invalid ones.
 */
export function ignoredTierReason(config: StreamConfig): string | null {
  const read = readTierConfig(config);
  return typeof read === "string" ? read : null;
}

/** Returns the settings, null if there are none, or the reason why they are invalid. */
function readTierConfig(config: StreamConfig): TierConfig | string | null {
  const metadata = config.metadata ?? {};
  const names = Object.keys(metadata).filter(
    (name) => name.startsWith(tierPrefix) && !name.startsWith(tierStatusPrefix),
  );
  if (names.length === 0) {
    return null;
  }
  const unknown = names.find((name) => name !== bytesKey && name !== ageKey);
  if (unknown !== undefined) {
    return `unknown metadata key ${JSON.stringify(unknown)}: the tiered storage settings are ${bytesKey} and ${ageKey}`;
  }
  const { [bytesKey]: bytes, [ageKey]: age } = metadata;
  const maxLocalBytes = bytes === undefined ? 0 : bytesOf(bytes);
  const maxLocalAgeMicros = age === undefined ? 0 : microsOf(age);
  if (maxLocalBytes === null) {
    return `metadata ${bytesKey} must be a positive size like 1GB or 512MiB`;
  }
  if (maxLocalAgeMicros === null) {
    return `metadata ${ageKey} must be a positive duration like 24h or 7d`;
  }
  return conflictOf(config) ?? { maxLocalBytes, maxLocalAgeMicros };
}

function conflictOf(config: StreamConfig): string | null {
  if (config.storage !== "file") {
    return "tiered storage requires file storage";
  }
  if (config.retention !== "limits") {
    return "tiered storage requires limits retention";
  }
  // Both read a stored message's content before they accept or create the next one.
  if (config.allowCounter) {
    return "tiered storage cannot be combined with message counters";
  }
  return config.allowSchedules ? "tiered storage cannot be combined with message schedules" : null;
}

function bytesOf(text: string): number | null {
  const size = parseInteger(text);
  return size.ok && size.value > 0n ? Number(size.value) : null;
}

/** Accepts a Go duration, which may begin with a number of days. */
function microsOf(text: string): number | null {
  const [prefix = "", days = "0"] = /^([0-9]{1,5})d/.exec(text) ?? [];
  const rest = text.slice(prefix.length);
  const nanos = prefix !== "" && rest === "" ? 0n : parseGoDuration(rest);
  if (nanos === null || nanos < 0n) {
    return null;
  }
  const micros = Number((BigInt(days) * nanosPerDay + nanos) / bigNanosPerMicro);
  return micros > 0 ? micros : null;
}
