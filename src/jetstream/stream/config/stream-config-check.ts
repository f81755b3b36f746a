// Validates a stream configuration and fills in its defaults. Client tools match the error texts.
// The result depends only on the configuration and the check context.

import { containedError } from "../../../base/input-guard.ts";
import { accepted, type Result, refused } from "../../../base/result.ts";
import { utf8Bytes, utf8Length } from "../../../base/text.ts";
import { bigNanosPerSecond } from "../../../base/time-units.ts";
import { goDuration } from "../../../formats/go-time.ts";
import { inUtc } from "../../../formats/json-kinds.ts";
import { invalidValueReason } from "../../../formats/metadata-settings.ts";
import { isProtected, protectedKey } from "../../../formats/stream-protection.ts";
import { mqttLogStream, mqttRetainedStream } from "../../../subjects/reserved.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import { largestJump } from "../../store/message-store.ts";
import { cachingRefusal } from "./caching-config.ts";
import { readModeRefusal } from "./read-config.ts";
import { originRefusal } from "./source-config-check.ts";
import {
  firstBroken,
  firstRefusal,
  invalid,
  isValidAssetName,
  maxDescriptionBytes,
  maxMetadataBytes,
  maxNameBytes,
  metadataBytes,
  type OpenConfig,
  type StreamCheck,
  type StreamCheckContext,
} from "./stream-check.ts";
import type { StreamConfig, StreamSourceConfig } from "./stream-config.ts";
import { sourceKind } from "./stream-config-json.ts";
import { republishRefusal, subjectRefusal, transformRefusal } from "./stream-subject-check.ts";
import { maxLocalBytesOf, reservedBytesOf, tierRefusal } from "./tier-config.ts";

const maxReplicas = 5;
const minNanos = 100_000_000n;
const defaultWindowNanos: bigint = 120n * bigNanosPerSecond;

/** The checks run in this order, and the first error is returned. */
const checks: readonly StreamCheck[] = [
  nameRefusal,
  textRefusal,
  replicaRefusal,
  limitRefusal,
  sequenceRefusal,
  ageRefusal,
  defaultWindowRefusal,
  windowRefusal,
  rollupRefusal,
  counterRefusal,
  discardRefusal,
  markerRefusal,
  scheduleRefusal,
  persistRefusal,
  originRefusal,
  subjectRefusal,
  bytesRefusal,
  transformRefusal,
  republishRefusal,
  placementRefusal,
  settingRefusal,
  readModeRefusal,
  tierRefusal,
  cachingRefusal,
];

/** Returns the configuration to store, with defaults filled in. */
export function checkStreamConfig(
  requested: StreamConfig,
  context: StreamCheckContext,
): Result<StreamConfig, ApiError> {
  const config: OpenConfig = { ...requested };
  try {
    const refusal = firstRefusal(checks, (check) => check(config, context));
    return refusal === null ? accepted(config) : refused(refusal);
  } catch (error) {
    return refused(apiErrors.streamInvalidConfig(containedError(error)));
  }
}

/** Validates the configuration of a new stream. A standalone server allows only one replica. */
export function checkNewStream(
  requested: StreamConfig,
  context: StreamCheckContext,
): Result<StreamConfig, ApiError> {
  const checked = checkStreamConfig(requested, context);
  return checked.ok && checked.value.replicas > 1 && context.isClustered !== true
    ? refused(apiErrors.streamReplicasNotSupported)
    : checked;
}

function nameRefusal({ name }: OpenConfig): ApiError | null {
  if (!isValidAssetName(name)) {
    return invalid("stream name is required and can not contain '.', '*', '>', '\\', '/'");
  }
  return utf8Length(name) > maxNameBytes
    ? invalid(`stream name is too long, maximum allowed is ${maxNameBytes}`)
    : null;
}

function textRefusal({ description, metadata }: OpenConfig): ApiError | null {
  if (utf8Bytes(description).length > maxDescriptionBytes) {
    return invalid(`stream description is too long, maximum allowed is ${maxDescriptionBytes}`);
  }
  return metadataBytes(metadata) > maxMetadataBytes
    ? invalid(`stream metadata exceeds maximum size of ${maxMetadataBytes} bytes`)
    : null;
}

function settingRefusal({ name, metadata }: OpenConfig): ApiError | null {
  if (isProtected(metadata) && (name === mqttLogStream || name === mqttRetainedStream)) {
    return invalid(`metadata ${protectedKey} cannot be set on a stream that MQTT manages itself`);
  }
  const reason = invalidValueReason("stream", metadata);
  return reason === null ? null : invalid(reason);
}

function replicaRefusal(config: OpenConfig): ApiError | null {
  if (config.replicas === 0) {
    config.replicas = 1;
  }
  if (config.replicas > maxReplicas) {
    return invalid(`maximum replicas is ${maxReplicas}`);
  }
  return config.replicas < 0 ? apiErrors.replicasCountCannotBeNegative : null;
}

const limits = [
  ["maxMessages", "max_msgs"],
  ["maxMessagesPerSubject", "max_msgs_per_subject"],
  ["maxBytes", "max_bytes"],
  ["maxMessageSize", "max_msg_size"],
  ["maxConsumers", "max_consumers"],
] as const;

/** Normalizes 0 and negative limits to -1, which means unlimited. */
function limitRefusal(config: OpenConfig, { isPedantic }: StreamCheckContext): ApiError | null {
  for (const [limit, name] of limits) {
    if (isPedantic && config[limit] < -1) {
      return apiErrors.pedantic(`${name} must be set to -1`);
    }
    if (config[limit] <= 0) {
      config[limit] = -1;
    }
  }
  return null;
}

function sequenceRefusal({ firstSequence }: OpenConfig): ApiError | null {
  return firstSequence > largestJump
    ? invalid(`first sequence above ${largestJump} is not supported`)
    : null;
}

function ageRefusal({ maxAgeNanos }: OpenConfig): ApiError | null {
  if (maxAgeNanos < 0n) {
    return invalid("max age can not be negative");
  }
  return maxAgeNanos !== 0n && maxAgeNanos < minNanos
    ? invalid("max age needs to be >= 100ms")
    : null;
}

function windowRefusal(config: OpenConfig, context: StreamCheckContext): ApiError | null {
  const { duplicateWindowNanos: window, maxAgeNanos: age } = config;
  const limit = context.duplicateWindowLimitNanos;
  const above = (what: string): ApiError =>
    invalid(`duplicates window can not be larger then ${what}`);
  return firstBroken([
    [window < 0n, invalid("duplicates window can not be negative")],
    [age !== 0n && window > age, above("max age")],
    [limit > 0n && window > limit, above(`server limit of ${goDuration(Number(limit))}`)],
    [window > 0n && window < minNanos, invalid("duplicates window needs to be >= 100ms")],
  ]);
}

/**
 * The default duplicate window is two minutes, reduced to the server's limit or to `max_age` if
 * either is lower.
 */
function defaultWindowRefusal(
  config: OpenConfig,
  { isPedantic, duplicateWindowLimitNanos: limit }: StreamCheckContext,
): ApiError | null {
  const hasOrigin = config.mirror !== null || config.sources.length > 0;
  if (config.duplicateWindowNanos !== 0n || hasOrigin) {
    return null;
  }
  const isLimited = limit > 0n && defaultWindowNanos > limit;
  if (isLimited && isPedantic) {
    return apiErrors.pedantic("duplicate window limits are higher than current limits");
  }
  const window = isLimited ? limit : defaultWindowNanos;
  const isAged = config.maxAgeNanos !== 0n && config.maxAgeNanos < window;
  if (isAged && isPedantic) {
    return apiErrors.pedantic("duplicate window cannot be bigger than max age");
  }
  config.duplicateWindowNanos = isAged ? config.maxAgeNanos : window;
  return null;
}

function rollupRefusal(config: OpenConfig): ApiError | null {
  return config.denyPurge && config.allowRollup
    ? invalid("roll-ups require the purge permission")
    : null;
}

/** Sealing sets this policy whatever features the stream has, and it must stay valid afterwards. */
function choosesDiscardNew({ discard, sealed }: OpenConfig): boolean {
  return discard === "new" && !sealed;
}

function counterRefusal(config: OpenConfig): ApiError | null {
  if (!config.allowCounter) {
    return null;
  }
  return firstBroken([
    [choosesDiscardNew(config), invalid("counter stream cannot use discard new")],
    [config.allowMessageTtl, invalid("counter stream cannot use message TTLs")],
    [config.allowSchedules, invalid("counter stream cannot use message schedules")],
    [config.retention !== "limits", invalid("counter stream can only use limits retention")],
  ]);
}

function discardRefusal(config: OpenConfig): ApiError | null {
  if (!config.discardNewPerSubject) {
    return null;
  }
  const requires = (what: string): ApiError => invalid(`discard new per subject requires ${what}`);
  return firstBroken([
    [config.discard !== "new", requires("discard new policy to be set")],
    [config.maxMessagesPerSubject <= 0, requires("max msgs per subject > 0")],
  ]);
}

/**
 * Subject delete markers expire and roll up their subject, so they require message TTLs and
 * rollups.
 */
function markerRefusal(config: OpenConfig, { isPedantic }: StreamCheckContext): ApiError | null {
  const ttl = config.subjectDeleteMarkerTtlNanos;
  if (ttl <= 0n) {
    return ttl === 0n ? null : invalid("subject delete marker TTL must not be negative");
  }
  if (ttl < bigNanosPerSecond) {
    return invalid("subject delete marker TTL must be at least 1 second");
  }
  if (!config.allowMessageTtl) {
    if (isPedantic) {
      return invalid("subject delete marker cannot be set if message TTLs are disabled");
    }
    config.allowMessageTtl = true;
  }
  return rollupsAllowed(config, isPedantic, "subject delete marker");
}

function scheduleRefusal(config: OpenConfig, { isPedantic }: StreamCheckContext): ApiError | null {
  if (!config.allowSchedules) {
    return null;
  }
  if (choosesDiscardNew(config)) {
    return invalid("message scheduling cannot use discard new");
  }
  return rollupsAllowed(config, isPedantic, "message scheduling");
}

/** A sealed stream stores no more messages, so it needs no rollups. */
function rollupsAllowed(config: OpenConfig, isPedantic: boolean, what: string): ApiError | null {
  if (!(config.allowRollup || config.sealed)) {
    if (isPedantic) {
      return invalid(`${what} cannot be set if roll-ups are disabled`);
    }
    config.allowRollup = true;
    config.denyPurge = false;
  }
  return null;
}

function persistRefusal(config: OpenConfig): ApiError | null {
  if (config.persistMode !== "async") {
    return null;
  }
  return firstBroken([
    [config.storage !== "file", invalid("async persist mode is only supported on file storage")],
    [config.replicas > 1, invalid("async persist mode is not supported on replicated streams")],
    [config.allowAtomic, invalid("async persist mode is not supported with atomic batch publish")],
  ]);
}

function bytesRefusal(config: OpenConfig, context: StreamCheckContext): ApiError | null {
  if (context.maxBytesRequired && config.maxBytes <= 0) {
    return apiErrors.streamMaxBytesRequired;
  }
  if (context.maxBytesRequired && reservedBytesOf(config) === 0) {
    return invalid("the account requires a size limit, so set midge.tier.local_bytes too");
  }
  const max = context.maxStreamBytes(config.storage);
  return max > 0 && maxLocalBytesOf(config) > max ? apiErrors.streamMaxStreamBytesExceeded : null;
}

function placementRefusal(config: OpenConfig): ApiError | null {
  const { placement } = config;
  if (placement === null) {
    return null;
  }
  if (placement.preferred !== "") {
    return invalid("preferred server not permitted in placement");
  }
  if (placement.cluster === "" && placement.tags.length === 0) {
    config.placement = null;
  }
  return null;
}

/**
 * Validates an update of a stream's configuration. It returns the configuration to store or the
 * reason for rejecting it. The caller checks the account and server limits.
 */
export function checkStreamUpdate(
  former: StreamConfig,
  requested: StreamConfig,
  context: StreamCheckContext,
): Result<StreamConfig, ApiError> {
  const checked = checkStreamConfig(requested, context);
  if (!checked.ok) {
    return checked;
  }
  // A new replica starts its store at this sequence, so raising it would make that replica drop the
  // messages below it.
  const firstSequence = Math.min(former.firstSequence, checked.value.firstSequence);
  const config = { ...checked.value, firstSequence };
  const refusal = changeRefusal(former, config, context.isClustered === true);
  if (refusal !== null) {
    return refused(refusal);
  }
  return accepted(config.sealed ? sealedConfig(config) : config);
}

function changeRefusal(
  former: StreamConfig,
  config: StreamConfig,
  isClustered: boolean,
): ApiError | null {
  const changes = (key: keyof StreamConfig): boolean => former[key] !== config[key];
  const disables = (key: keyof StreamConfig): boolean => former[key] === true && changes(key);
  const cannot = (what: string): ApiError => invalid(`stream configuration update can not ${what}`);
  const isOfQueue = former.retention === "workqueue" || config.retention === "workqueue";
  // Removing the mirror setting promotes the stream to an ordinary one, but a mirror cannot be
  // changed or added.
  const changesMirror = config.mirror !== null && !sameOrigin(config.mirror, former.mirror);
  return firstBroken([
    [changes("name"), invalid("stream configuration name must match original")],
    [config.replicas > 1 && !isClustered, apiErrors.streamReplicasNotSupported],
    [changes("storage"), cannot("change storage type")],
    [changes("retention") && isOfQueue, cannot("change retention policy to/from workqueue")],
    [disables("sealed"), cannot("unseal a sealed stream")],
    [disables("denyDelete"), cannot("cancel deny message deletes")],
    [disables("denyPurge"), cannot("cancel deny purge")],
    [changesMirror, apiErrors.streamMirrorNotUpdatable],
    [disables("allowMessageTtl"), invalid("message TTL status can not be disabled")],
    [changes("allowCounter"), cannot("change message counter setting")],
    [disables("allowSchedules"), invalid("message schedules can not be disabled")],
    [changes("persistMode"), cannot("change persist mode")],
  ]);
}

function sameOrigin(one: StreamSourceConfig, other: StreamSourceConfig | null): boolean {
  const textOf = (origin: StreamSourceConfig): string =>
    JSON.stringify(sourceKind.write(inUtc(origin)));
  return other !== null && textOf(one) === textOf(other);
}

/** Overrides the settings that could remove messages from a sealed stream. */
function sealedConfig(config: StreamConfig): StreamConfig {
  return {
    ...config,
    maxAgeNanos: 0n,
    discard: "new",
    denyDelete: true,
    denyPurge: true,
    allowRollup: false,
  };
}
