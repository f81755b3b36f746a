// Fills in the defaults of a consumer configuration and corrects invalid values whose intent is
// clear. In pedantic mode, a configuration that needs such a correction is rejected instead.

import { accepted, type Result, refused } from "../../../base/result.ts";
import { bigNanosPerSecond } from "../../../base/time-units.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { StreamConfig } from "../../stream/config/stream-config.ts";
import type { ConsumerConfig } from "./consumer-config.ts";

/** The limits of the server and the account. A value of 0 or less means no limit. */
export interface ConsumerLimits {
  readonly serverMaxAckPending: number;
  readonly serverMaxRequestBatch: number;
  readonly accountMaxAckPending: number;
}

const defaultAckWaitNanos = 30n * bigNanosPerSecond;
const defaultPinnedNanos = 120n * bigNanosPerSecond;
const defaultMaxAckPending = 1000;
const defaultMaxWaiting = 512;
/** The default and shortest heartbeat interval of a consumer with ack policy "flow_control". */
export const flowControlHeartbeatNanos: bigint = bigNanosPerSecond;
/** The default inactive threshold of an ephemeral consumer. */
const ephemeralThresholdNanos = 5n * bigNanosPerSecond;

type Draft = { -readonly [Key in keyof ConsumerConfig]: ConsumerConfig[Key] };

export function withConsumerDefaults(
  config: ConsumerConfig,
  stream: StreamConfig,
  limits: ConsumerLimits,
  isPedantic: boolean,
): Result<ConsumerConfig, ApiError> {
  const draft: Draft = { ...config };
  // Each step returns the first correction that it made, as the error text for pedantic mode, or
  // null.
  const [correction] = [
    correctNegatives(draft),
    correctAckWait(draft),
    inheritLimits(draft, stream),
    fillLimits(draft, limits),
  ].filter((text) => text !== null);
  if (isPedantic && correction !== undefined) {
    return refused(apiErrors.pedantic(correction));
  }
  if (draft.priorityPolicy === "pinned_client" && draft.priorityTimeoutNanos === 0n) {
    draft.priorityTimeoutNanos = defaultPinnedNanos;
  }
  if (draft.ackPolicy === "flow_control" && !isPedantic) {
    draft.flowControl = true;
    draft.idleHeartbeatNanos ||= flowControlHeartbeatNanos;
  }
  return accepted(draft);
}

/**
 * Fills in the default inactive threshold of an ephemeral consumer. For an update, `former` is the
 * current configuration.
 */
export function withLifetime(
  config: ConsumerConfig,
  former: ConsumerConfig | null = null,
): ConsumerConfig {
  const isEphemeral = config.durable === "" && (former?.durable ?? "") === "";
  // A consumer that had no threshold does not get one from an update.
  const isGiven = isEphemeral && former?.inactiveThresholdNanos !== 0n;
  return isGiven && config.inactiveThresholdNanos <= 0n
    ? { ...config, inactiveThresholdNanos: ephemeralThresholdNanos }
    : config;
}

/**
 * Adapts a consumer's own `num_replicas` to a stream that has since been scaled or given another
 * retention policy. The stored configuration keeps its number until an update gives another one.
 */
export function withStreamReplicas(config: ConsumerConfig, stream: StreamConfig): ConsumerConfig {
  const { replicas } = config;
  const mayDiffer = stream.retention === "limits" && replicas < stream.replicas;
  const isValid = replicas <= 0 || replicas === stream.replicas || mayDiffer;
  return isValid ? config : { ...config, replicas: stream.replicas };
}

/** Lowers the settings of a restored consumer that exceed a limit of the server or the account. */
export function withinLimits(config: ConsumerConfig, limits: ConsumerLimits): ConsumerConfig {
  const capped = (value: number, limit: number): number =>
    limit > 0 ? Math.min(value, limit) : value;
  const ofServer = capped(config.maxAckPending, limits.serverMaxAckPending);
  const maxAckPending = capped(ofServer, limits.accountMaxAckPending);
  const maxRequestBatch = capped(config.maxRequestBatch, limits.serverMaxRequestBatch);
  return maxAckPending === config.maxAckPending && maxRequestBatch === config.maxRequestBatch
    ? config
    : { ...config, maxAckPending, maxRequestBatch };
}

/** The lowest valid value of each field, in the order in which pedantic mode checks them. */
const minimums = [
  ["maxDeliver", "max_deliver", -1],
  ["maxWaiting", "max_waiting", 0],
  ["maxAckPending", "max_ack_pending", -1],
  ["maxRequestBatch", "max_batch", 0],
  ["maxRequestExpiresNanos", "max_expires", 0n],
  ["maxRequestMaxBytes", "max_bytes", 0],
  ["idleHeartbeatNanos", "idle_heartbeat", 0n],
  ["inactiveThresholdNanos", "inactive_threshold", 0n],
  ["priorityTimeoutNanos", "priority_timeout", 0n],
] as const;

function correctNegatives(draft: Draft): string | null {
  let correction: string | null = null;
  for (const [field, name, minimum] of minimums) {
    if (draft[field] < minimum) {
      correction ??= minimum === -1 ? `${name} must be set to -1` : `${name} must not be negative`;
      Object.assign(draft, { [field]: minimum });
    }
  }
  if (draft.maxDeliver === 0) {
    draft.maxDeliver = -1;
  }
  return correction;
}

function correctAckWait(draft: Draft): string | null {
  const isAcknowledged = draft.ackPolicy === "explicit" || draft.ackPolicy === "all";
  if (draft.deliverSubject === "" && draft.maxWaiting === 0) {
    draft.maxWaiting = defaultMaxWaiting;
  }
  if (draft.ackWaitNanos === 0n && isAcknowledged) {
    draft.ackWaitNanos = defaultAckWaitNanos;
  }
  const [first] = draft.backoffNanos;
  if (first === undefined || first === draft.ackWaitNanos) {
    return null;
  }
  draft.ackWaitNanos = first;
  return "first backoff value has to equal batch AckWait";
}

function inheritLimits(draft: Draft, stream: StreamConfig): string | null {
  const { maxAckPending, inactiveThresholdNanos } = stream.consumerLimits;
  let correction: string | null = null;
  if (draft.maxAckPending === 0) {
    if (maxAckPending > 0) {
      correction = "max_ack_pending must be set if it's configured in stream limits";
    }
    draft.maxAckPending = maxAckPending;
  }
  if (draft.inactiveThresholdNanos === 0n) {
    if (inactiveThresholdNanos > 0n) {
      correction ??= "inactive_threshold must be set if it's configured in stream limits";
    }
    draft.inactiveThresholdNanos = inactiveThresholdNanos;
  }
  return correction;
}

function fillLimits(draft: Draft, limits: ConsumerLimits): string | null {
  if (draft.maxAckPending === 0 && draft.ackPolicy !== "none") {
    draft.maxAckPending = [limits.serverMaxAckPending, limits.accountMaxAckPending]
      .filter((limit) => limit > 0)
      .reduce((min, limit) => Math.min(min, limit), defaultMaxAckPending);
  }
  if (
    draft.deliverSubject === "" &&
    draft.maxRequestBatch === 0 &&
    limits.serverMaxRequestBatch > 0
  ) {
    draft.maxRequestBatch = limits.serverMaxRequestBatch;
    return "max_request_batch must be set if it's JetStream limits are set";
  }
  return null;
}
