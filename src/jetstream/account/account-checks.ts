// Validates the creation, restore and update of a stream, on a standalone server and in a cluster. It checks the configuration,
// the limits of the account and its tier, and the subjects, and changes nothing.

import { goJson } from "../../base/go-json.ts";
import { type Result, refused } from "../../base/result.ts";
import type { ApiConsumer } from "../api/api-context.ts";
import { type ApiError, apiErrors } from "../api-error.ts";
import { type AccountResources, resourcesExceeded } from "../resources.ts";
import type { StreamCheckContext } from "../stream/config/stream-check.ts";
import type { StreamConfig } from "../stream/config/stream-config.ts";
import { checkNewStream, checkStreamConfig } from "../stream/config/stream-config-check.ts";
import { streamConfigJson } from "../stream/config/stream-config-json.ts";
import { checkStreamUpdate } from "../stream/config/stream-update-check.ts";

type ConsumerLimits = StreamConfig["consumerLimits"];

/** An account's streams as the validator sees them. In a cluster this includes changes that are proposed and not yet applied. */
export interface ValidationScope {
  readonly resources: AccountResources;
  readonly isClustered: boolean;
  /** `jetstream{limits{duplicate_window}}`; 0 is none. */
  readonly duplicateWindowLimitNanos: bigint;
  configOf(stream: string): StreamConfig | null;
  /** A stream that is being updated appears twice, with its old and its new configuration. */
  configs(): Iterable<StreamConfig>;
  /** Whether a stream with another name has one of these subjects. */
  overlaps(config: StreamConfig): boolean;
}

/** Returns the configuration with its defaults filled in. An existing stream passes if its configuration is the same. */
export function validateCreate(
  scope: ValidationScope,
  wanted: StreamConfig,
  isPedantic: boolean,
): Result<StreamConfig, ApiError> {
  if (scope.resources.limitsFor(wanted.replicas) === null) {
    return refused(apiErrors.noLimits);
  }
  const existing = scope.configOf(wanted.name);
  // nats-server reports an exceeded limit before an invalid configuration.
  const early = existing === null ? limitError(scope, wanted, null) : null;
  const checked =
    early === null ? checkNewStream(wanted, contextOf(scope, wanted, isPedantic)) : refused(early);
  if (!checked.ok) {
    return checked;
  }
  if (existing !== null) {
    return sameStreamConfig(existing, checked.value) ? checked : refused(apiErrors.streamNameExist);
  }
  const error = limitError(scope, checked.value, null) ?? overlapError(scope, checked.value);
  return error === null ? checked : refused(error);
}

/** `consumerError` is the result of `consumerLimitError` on the stream's leader, if `changesConsumerLimits`. */
export function validateUpdate(
  scope: ValidationScope,
  former: StreamConfig,
  wanted: StreamConfig,
  isPedantic: boolean,
  consumerError: ApiError | null,
): Result<StreamConfig, ApiError> {
  const checked = checkStreamUpdate(former, wanted, contextOf(scope, wanted, isPedantic));
  if (!checked.ok) {
    return checked;
  }
  const config = checked.value;
  const error = limitError(scope, config, former) ?? consumerError ?? overlapError(scope, config);
  return error === null ? checked : refused(error);
}

/** The error for an update of a stream that does not exist. nats-server reports an invalid configuration first. */
export function missingStreamError(
  scope: ValidationScope,
  wanted: StreamConfig,
  isPedantic: boolean,
): ApiError {
  const checked = checkStreamConfig(wanted, contextOf(scope, wanted, isPedantic));
  return checked.ok
    ? (overlapError(scope, checked.value) ?? apiErrors.streamNotFound)
    : checked.refusal;
}

export function sameStreamConfig(one: StreamConfig, other: StreamConfig): boolean {
  return one === other || goJson(streamConfigJson(one)) === goJson(streamConfigJson(other));
}

/** Whether an update sets a consumer limit that existing consumers have not been checked against. */
export function changesConsumerLimits(former: StreamConfig, wanted: StreamConfig): boolean {
  const { inactiveThresholdNanos: threshold, maxAckPending } = wanted.consumerLimits;
  return (
    (threshold > 0n && threshold !== former.consumerLimits.inactiveThresholdNanos) ||
    (maxAckPending > 0 && maxAckPending !== former.consumerLimits.maxAckPending)
  );
}

export function consumerLimitError(
  consumers: Iterable<ApiConsumer>,
  { inactiveThresholdNanos: threshold, maxAckPending }: ConsumerLimits,
): ApiError | null {
  const exceeds = ({ config }: ApiConsumer): boolean =>
    (threshold > 0n && config.inactiveThresholdNanos > threshold) ||
    (maxAckPending > 0 && config.maxAckPending > maxAckPending);
  const names = [...consumers].filter(exceeds).map(({ name }) => name);
  return names.length === 0
    ? null
    : apiErrors.streamUpdate(`change to limits violates consumers: ${names.join(", ")}`);
}

function contextOf(
  scope: ValidationScope,
  { replicas }: StreamConfig,
  isPedantic: boolean,
): StreamCheckContext {
  const limits = scope.resources.limitsFor(replicas);
  return {
    isPedantic,
    isClustered: scope.isClustered,
    duplicateWindowLimitNanos: scope.duplicateWindowLimitNanos,
    maxBytesRequired: limits?.maxBytesRequired ?? false,
    maxStreamBytes: (storage) =>
      (storage === "memory" ? limits?.memoryMaxStreamBytes : limits?.storageMaxStreamBytes) ?? 0,
    configOf: (stream) => scope.configOf(stream),
  };
}

function overlapError(scope: ValidationScope, config: StreamConfig): ApiError | null {
  return scope.overlaps(config) ? apiErrors.streamSubjectOverlap : null;
}

/** `former` is null for a new stream. */
function limitError(
  scope: ValidationScope,
  config: StreamConfig,
  former: StreamConfig | null,
): ApiError | null {
  const { resources, isClustered } = scope;
  const limits = resources.limitsFor(config.replicas);
  if (limits === null) {
    return apiErrors.noLimits;
  }
  const { isTiered, server } = resources;
  if (isTiered && !isClustered && config.replicas > 1) {
    // The configuration check refuses the replicas, which is the more useful error.
    return null;
  }
  const isInTier = ({ replicas }: StreamConfig): boolean =>
    !isTiered || replicas === Math.max(config.replicas, 1);
  const others = (): readonly StreamConfig[] =>
    [...scope.configs()].filter((other) => other.name !== config.name && isInTier(other));
  const isCounted = limits.maxStreams > 0 && (former === null || !isInTier(former));
  const counted = isCounted ? others() : [];
  const isOverCount =
    isCounted &&
    counted.length >= limits.maxStreams &&
    new Set(counted.map(({ name }) => name)).size >= limits.maxStreams;
  if (isOverCount && former === null) {
    return apiErrors.maximumStreamsLimit;
  }
  if (limits.maxConsumers > 0 && config.maxConsumers > limits.maxConsumers) {
    return apiErrors.maximumConsumersLimit;
  }
  // A tier's limit applies to one replica of each stream; an account's limit applies to all replicas.
  const copiesOf = ({ replicas }: StreamConfig): number =>
    isClustered && !isTiered ? Math.max(replicas, 1) : 1;
  const { storage, maxBytes } = config;
  // A new stream without a size limit needs room for at least one byte.
  const bytes = maxBytes < 0 && former === null ? 1 : Math.max(maxBytes, 0);
  const max = resources.maxOf(storage, config.replicas);
  const isOverAccount =
    max >= 0 && reservedBy(others(), storage, copiesOf) + bytes * copiesOf(config) > max;
  // In a cluster, placement checks the servers that get the replicas.
  const growth = Math.max(bytes - Math.max(former?.maxBytes ?? 0, 0), 0);
  const isOverServer = !isClustered && server.reserved[storage] + growth > server.max[storage];
  if (isOverAccount || isOverServer) {
    return resourcesExceeded(storage);
  }
  // For a stream that moves to another tier, nats-server reports the count last.
  return isOverCount ? apiErrors.maximumStreamsLimit : null;
}

/** A stream that is being updated reserves the larger of its two sizes. */
function reservedBy(
  configs: readonly StreamConfig[],
  storage: StreamConfig["storage"],
  copiesOf: (config: StreamConfig) => number,
): number {
  const byName = new Map<string, number>();
  for (const config of configs.filter((one) => one.maxBytes > 0 && one.storage === storage)) {
    const bytes = config.maxBytes * copiesOf(config);
    byName.set(config.name, Math.max(byName.get(config.name) ?? 0, bytes));
  }
  return byName.values().reduce((sum, bytes) => sum + bytes, 0);
}
