// Rejects a setting that an older server of the cluster would ignore, because that server could not
// keep its guarantee.

import type { Result } from "../../base/result.ts";
import type { PeerFeature } from "../../formats/peer-features.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import { orderKey } from "../consumer/config/key-order-config.ts";
import { cachingKey, requestsCaching } from "../stream/config/caching-config.ts";
import { readModeOf, readsKey } from "../stream/config/read-config.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { decodeStreamRequest } from "../stream/config/stream-config-json.ts";
import { ignoredTierReason, tierConfigOf, tierPrefix } from "../stream/config/tier-config.ts";
import type { ApiCall } from "./api-call.ts";
import type { ApiContext } from "./api-context.ts";

export function unsupportedBy(key: string, older: readonly string[]): string {
  return `${key} is not supported by all JetStream servers; upgrade, start or remove ${older.join(", ")}`;
}

/** Ends the request and returns false unless all JetStream servers support the metadata key. */
export function isSupportedEverywhere(
  call: ApiCall,
  key: string,
  errorOf: (description: string) => ApiError,
  feature: PeerFeature = "guarantees",
): boolean {
  const status = call.context.cluster?.status;
  const older = status ? status.serversWithout(feature) : [];
  if (older === null) {
    call.decline();
  } else if (older.length > 0) {
    call.refuse(errorOf(unsupportedBy(key, older)));
  }
  return older?.length === 0;
}

/** Returns why a schedule cannot use this alias of a time zone now, or null. */
export function zoneAliasObstacle({ cluster }: ApiContext, alias: string): string | null {
  const older = cluster ? cluster.status.serversWithout("zoneAliases") : [];
  if (older === null) {
    return `not all JetStream servers have reported whether they support ${alias}; try again`;
  }
  return older.length > 0 ? unsupportedBy(alias, older) : null;
}

/** The settings of a stream that need more than every release offers. */
const streamSettings = [
  { key: cachingKey, name: cachingKey, feature: "caching", isUsedBy: requestsCaching },
  {
    key: readsKey,
    name: readsKey,
    feature: "guarantees",
    isUsedBy: (config: StreamConfig): boolean => readModeOf(config) === "linearizable",
  },
  {
    key: tierPrefix,
    name: "tiered storage",
    feature: "tier",
    isUsedBy: (config: StreamConfig): boolean => tierConfigOf(config) !== null,
  },
] as const;

/**
 * Like `isSupportedEverywhere`, for the settings of a stream. Those that the stream already has are
 * not checked again.
 */
export function isStreamSupported(call: ApiCall, config: StreamConfig): boolean {
  const { context, account } = call;
  const errorOf = apiErrors.streamInvalidConfig;
  return streamSettings.every(({ key, name, feature, isUsedBy }) => {
    const hasIt = (one: StreamConfig): boolean => one.name === config.name && isUsedBy(one);
    if (!isUsedBy(config) || context.catalog.configs(account.name).some(hasIt)) {
      return true;
    }
    if (!isSupportedEverywhere(call, name, errorOf, feature)) {
      return false;
    }
    const problem = key === tierPrefix ? bucketProblem(context) : null;
    return call.check(problem === null, errorOf(problem ?? ""));
  });
}

const sharedSettings = [
  ["bucket", "tiered_storage url"],
  ["key", "encryption key"],
] as const;

function bucketProblem({ tieredStorage, cluster, serverName }: ApiContext): string | null {
  if (!tieredStorage) {
    const server = cluster ? `server ${serverName}` : "this server";
    return `tiered storage is not configured: ${server} has no tiered_storage block`;
  }
  for (const [setting, name] of sharedSettings) {
    const others = cluster?.status.serversWithAnother(setting) ?? [];
    if (others.length > 0) {
      return `tiered storage needs the same ${name} on all JetStream servers; compared with ${serverName}, it is missing or different on ${others.join(", ")}`;
    }
  }
  return null;
}

/**
 * Returns why the cluster cannot have tiered streams now, or null. An older meta leader accepts
 * their settings without this check, and would place their replicas on servers that cannot read the
 * objects.
 */
export function tierObstacle(context: ApiContext): string | null {
  const older = context.cluster?.status.serversKnownWithout("tier") ?? [];
  return older.length > 0 ? unsupportedBy("tiered storage", older) : bucketProblem(context);
}

/**
 * Rejects a request about the bucket before it can reach a server that does not know the request,
 * and would never reply.
 */
export function tierRefusalForOlderServers({ cluster }: ApiContext): ApiError | null {
  const older = cluster?.status.serversKnownWithout("tier") ?? [];
  return older.length === 0
    ? null
    : apiErrors.streamGeneral(unsupportedBy("tiered storage", older));
}

/**
 * Rejects a stream's settings before the request can reach a meta leader that would ignore them.
 */
export function streamRefusalForOlderServers(context: ApiContext, text: string): ApiError | null {
  return configRefusalForOlderServers(context, text, () =>
    decodeStreamRequest(text, context.settings),
  );
}

/** Like `streamRefusalForOlderServers`, for any request that contains a stream's configuration. */
export function configRefusalForOlderServers(
  context: ApiContext,
  text: string,
  decode: () => Result<{ readonly config: StreamConfig }, unknown>,
): ApiError | null {
  for (const { key, name, feature, isUsedBy } of streamSettings) {
    const status = text.includes(key) ? context.cluster?.status : undefined;
    const older = status?.serversKnownWithout(feature) ?? [];
    const request = older.length === 0 ? null : decode();
    if (request?.ok) {
      const { config } = request.value;
      if (isUsedBy(config) || (key === tierPrefix && ignoredTierReason(config) !== null)) {
        return apiErrors.streamInvalidConfig(unsupportedBy(name, older));
      }
    }
  }
  return null;
}

/**
 * Returns the reason why a consumer from a backup needs newer servers, or null. A restore in
 * progress cannot be declined.
 */
export function restoredConsumerRefusal(
  context: ApiContext,
  config: ConsumerConfig,
): string | null {
  const status = config.metadata?.[orderKey] === undefined ? undefined : context.cluster?.status;
  const older =
    status?.serversWithout("guarantees") ?? status?.serversKnownWithout("guarantees") ?? [];
  return older.length === 0 ? null : unsupportedBy(orderKey, older);
}
