// Fills in the defaults of a consumer configuration and corrects invalid values whose intent is clear. In pedantic mode, a
// configuration that needs such a correction is rejected instead.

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

export const noConsumerLimits: ConsumerLimits = {
  serverMaxAckPending: 0,
  serverMaxRequestBatch: 0,
  accountMaxAckPending: 0,
};

const defaultAckWaitNanos = 30n * bigNanosPerSecond;
const defaultPinnedNanos = 120n * bigNanosPerSecond;
const defaultMaxAckPending = 1000;
const defaultMaxWaiting = 512;
/** The heartbeat interval of a consumer with ack policy "flow_control". */
export const flowControlHeartbeatNanos: bigint = bigNanosPerSecond;
/** The default inactive threshold of an ephemeral consumer. */
export const ephemeralThresholdNanos: bigint = 5n * bigNanosPerSecond;

type Draft = { -readonly [Key in keyof ConsumerConfig]: ConsumerConfig[Key] };

export function withConsumerDefaults(
  config: ConsumerConfig,
  stream: StreamConfig,
  limits: ConsumerLimits,
  isPedantic: boolean,
): Result<ConsumerConfig, ApiError> {
  const draft: Draft = { ...config };
  const complaint =
    correctNegatives(draft) ??
    correctAckWait(draft) ??
    inheritLimits(draft, stream) ??
    fillLimits(draft, limits);
  if (isPedantic && complaint !== null) {
    return refused(apiErrors.pedantic(complaint));
  }
  if (!isPedantic) {
    // The chain above stopped at the first complaint, so run all steps now. Each step is idempotent.
    correctNegatives(draft);
    correctAckWait(draft);
    inheritLimits(draft, stream);
    fillLimits(draft, limits);
  }
  if (draft.priorityPolicy === "pinned_client" && draft.priorityTimeoutNanos === 0n) {
    draft.priorityTimeoutNanos = defaultPinnedNanos;
  }
  if (draft.ackPolicy === "flow_control" && !isPedantic) {
    draft.flowControl = true;
    draft.idleHeartbeatNanos = flowControlHeartbeatNanos;
  }
  return accepted(draft);
}

/**
 * Fills in the default inactive threshold. This runs after all other defaults, because nats-server compares a create request with
 * the existing consumer before applying this one, and so rejects the second of two identical requests. For an update, `former`
 * decides whether the consumer is ephemeral, so one that is made durable keeps a threshold until another is set.
 */
export function withLifetime(
  config: ConsumerConfig,
  former: ConsumerConfig | null = null,
): ConsumerConfig {
  const isEphemeral = (former ?? config).durable === "";
  // A consumer that had no threshold does not get one from an update.
  const isGiven = isEphemeral && former?.inactiveThresholdNanos !== 0n;
  return isGiven && config.inactiveThresholdNanos <= 0n
    ? { ...config, inactiveThresholdNanos: ephemeralThresholdNanos }
    : config;
}

/** Corrects negative values. Returns the first error that pedantic mode would report, or null. */
function correctNegatives(draft: Draft): string | null {
  let complaint: string | null = null;
  const warn = (text: string): void => {
    complaint ??= text;
  };
  if (draft.maxDeliver < -1) {
    warn("max_deliver must be set to -1");
  }
  if (draft.maxDeliver === 0 || draft.maxDeliver < -1) {
    draft.maxDeliver = -1;
  }
  if (draft.maxWaiting < 0) {
    warn("max_waiting must not be negative");
    draft.maxWaiting = 0;
  }
  if (draft.maxAckPending < -1) {
    warn("max_ack_pending must be set to -1");
    draft.maxAckPending = -1;
  }
  if (draft.maxRequestBatch < 0) {
    warn("max_batch must not be negative");
    draft.maxRequestBatch = 0;
  }
  if (draft.maxRequestExpiresNanos < 0n) {
    warn("max_expires must not be negative");
    draft.maxRequestExpiresNanos = 0n;
  }
  if (draft.maxRequestMaxBytes < 0) {
    warn("max_bytes must not be negative");
    draft.maxRequestMaxBytes = 0;
  }
  if (draft.idleHeartbeatNanos < 0n) {
    warn("idle_heartbeat must not be negative");
    draft.idleHeartbeatNanos = 0n;
  }
  if (draft.inactiveThresholdNanos < 0n) {
    warn("inactive_threshold must not be negative");
    draft.inactiveThresholdNanos = 0n;
  }
  if (draft.priorityTimeoutNanos < 0n) {
    warn("priority_timeout must not be negative");
    draft.priorityTimeoutNanos = 0n;
  }
  return complaint;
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
  let complaint: string | null = null;
  if (draft.maxAckPending === 0) {
    if (maxAckPending > 0) {
      complaint = "max_ack_pending must be set if it's configured in stream limits";
    }
    draft.maxAckPending = maxAckPending;
  }
  if (draft.inactiveThresholdNanos === 0n) {
    if (inactiveThresholdNanos > 0n) {
      complaint ??= "inactive_threshold must be set if it's configured in stream limits";
    }
    draft.inactiveThresholdNanos = inactiveThresholdNanos;
  }
  return complaint;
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
