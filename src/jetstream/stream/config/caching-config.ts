// Reads and validates the stream metadata that lets replicas acknowledge a message before they have
// synced it.

import { metadataSettings } from "../../../formats/metadata-settings.ts";
import type { ApiError } from "../../api-error.ts";
import { readModeOf } from "./read-config.ts";
import { invalid } from "./stream-check.ts";
import type { StreamConfig } from "./stream-config.ts";
import { tierConfigOf } from "./tier-config.ts";

const cachingKey: string = metadataSettings.writeCaching.key;

export function requestsCaching({ metadata }: StreamConfig): boolean {
  return metadata?.[cachingKey] === "true";
}

/** The server's default does not apply to its own streams, whose names begin with `$`. */
export function usesCaching(config: StreamConfig, isDefault: boolean): boolean {
  const isChosen = config.metadata?.[cachingKey]
    ? requestsCaching(config)
    : isDefault && !config.name.startsWith("$");
  return isChosen && conflictOf(config) === null;
}

/**
 * Whether a replica that is opened with this configuration keeps its messages and its Raft log only
 * in memory.
 */
export function isVolatileReplica(config: StreamConfig, isDefault: boolean): boolean {
  return config.storage === "memory" && config.replicas > 1 && usesCaching(config, isDefault);
}

export function cachingRefusal(config: StreamConfig): ApiError | null {
  const conflict = requestsCaching(config) ? conflictOf(config) : null;
  return conflict === null ? null : invalid(`write caching cannot be combined with ${conflict}`);
}

/**
 * Names a configured feature that rules out write caching, because it promises an origin, a bucket
 * or a reader that a committed entry is permanent.
 */
function conflictOf(config: StreamConfig): string | null {
  if (config.mirror !== null || config.sources.length > 0) {
    return "a mirror or sources";
  }
  if (tierConfigOf(config) !== null) {
    return "tiered storage";
  }
  return readModeOf(config) === "linearizable" ? "linearizable reads" : null;
}
