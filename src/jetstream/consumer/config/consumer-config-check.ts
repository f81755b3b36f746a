// Validates a consumer configuration: on its own, against its stream, and as an update. Defaults
// must be filled in first. Clients match the error texts.

import { containedError } from "../../../base/input-guard.ts";
import { utf8Bytes, utf8Length } from "../../../base/text.ts";
import { bigNanosPerMilli, bigNanosPerSecond } from "../../../base/time-units.ts";
import { goJson } from "../../../formats/go-json.ts";
import { goDuration } from "../../../formats/go-time.ts";
import { invalidValueReason } from "../../../formats/metadata-settings.ts";
import { isSubset } from "../../../subjects/overlap.ts";
import { OverlapBudget } from "../../../subjects/overlap-budget.ts";
import { PatternTrie } from "../../../subjects/pattern-trie.ts";
import { hasWildcard, isValidSubject } from "../../../subjects/subject.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import {
  firstBroken,
  isValidAssetName,
  maxDescriptionBytes,
  maxMetadataBytes,
  maxNameBytes,
  metadataBytes,
} from "../../stream/config/stream-check.ts";
import type { StreamConfig } from "../../stream/config/stream-config.ts";
import { type ConsumerConfig, filtersOf } from "./consumer-config.ts";
import { consumerConfigJson } from "./consumer-config-json.ts";
import { type ConsumerLimits, flowControlHeartbeatNanos } from "./consumer-defaults.ts";
import { checkKeyOrder, checkKeyOrderUpdate } from "./key-order-config.ts";
import { checkRetries } from "./retry-config.ts";

const minHeartbeatNanos = 100n * bigNanosPerMilli;
const slowestFlowControlHeartbeatNanos = 60n * bigNanosPerSecond;
export const groupName: RegExp = /^[a-zA-Z0-9/_=-]{1,16}$/;
const wholeNumber = /^[+-]?\d+$/;

/** The fields that cannot be updated, in the order in which they are checked. */
const fixedFields: readonly (readonly [field: keyof ConsumerConfig, what: string])[] = [
  ["deliverPolicy", "deliver policy"],
  ["memoryStorage", "storage type"],
  ["direct", "direct"],
  ["sourcing", "sourcing"],
  ["optStartSequence", "start sequence"],
  ["optStartTimeNanos", "start time"],
  ["ackPolicy", "ack policy"],
  ["replay", "replay policy"],
  ["idleHeartbeatNanos", "heart beats"],
  ["flowControl", "flow control"],
];

/** Returns null if the configuration is valid. */
export function checkConsumerConfig(
  config: ConsumerConfig,
  stream: StreamConfig,
  limits: ConsumerLimits,
): ApiError | null {
  try {
    return (
      checkNames(config) ??
      checkReplicas(config, stream) ??
      checkWaits(config) ??
      checkFlowControlPolicy(config) ??
      checkBackoffLength(config) ??
      checkDescription(config) ??
      (config.deliverSubject === ""
        ? checkPull(config, stream, limits)
        : checkPush(config, stream)) ??
      checkLimits(config, stream, limits) ??
      checkDirect(config) ??
      checkFilters(config) ??
      checkStart(config) ??
      checkSampling(config) ??
      checkNamesMatch(config) ??
      checkMetadata(config) ??
      checkKeyOrder(config) ??
      checkSettings(config) ??
      checkRetries(config) ??
      checkPriority(config) ??
      checkPlacement(stream)
    );
  } catch (error) {
    return apiErrors.consumerCreate(containedError(error));
  }
}

function checkSettings({ metadata }: ConsumerConfig): ApiError | null {
  const reason = invalidValueReason("consumer", metadata);
  return reason === null ? null : apiErrors.consumerInvalidPolicy(reason);
}

function checkNames(config: ConsumerConfig): ApiError | null {
  if (config.name !== "" && !isValidAssetName(config.name)) {
    return apiErrors.streamInvalidConfig("consumer name can not contain '.', '*', '>', '\\', '/'");
  }
  if (config.durable !== "" && !isValidAssetName(config.durable)) {
    return apiErrors.streamInvalidConfig(
      "consumer durable name can not contain '.', '*', '>', '\\', '/'",
    );
  }
  return utf8Length(config.durable) > maxNameBytes
    ? apiErrors.consumerNameTooLong(maxNameBytes)
    : null;
}

function checkReplicas(config: ConsumerConfig, stream: StreamConfig): ApiError | null {
  const { replicas } = config;
  const mustMatch = stream.retention !== "limits" && replicas !== 0;
  return firstBroken([
    [replicas > 0 && replicas > stream.replicas, apiErrors.consumerReplicasExceedsStream],
    [replicas < 0, apiErrors.replicasCountCannotBeNegative],
    [mustMatch && replicas !== stream.replicas, apiErrors.consumerReplicasShouldMatchStream],
  ]);
}

function checkWaits(config: ConsumerConfig): ApiError | null {
  if (config.backoffNanos.some((wait) => wait < 0n)) {
    return apiErrors.consumerBackOffNegative;
  }
  return config.ackWaitNanos < 0n ? apiErrors.consumerAckWaitNegative : null;
}

function checkFlowControlPolicy(config: ConsumerConfig): ApiError | null {
  if (config.ackPolicy !== "flow_control") {
    return null;
  }
  const hasAckWait = config.ackWaitNanos !== 0n || config.backoffNanos.length > 0;
  return firstBroken([
    [config.deliverSubject === "", apiErrors.consumerAckFcRequiresPush],
    [!config.flowControl, apiErrors.consumerAckFcRequiresFc],
    [
      config.idleHeartbeatNanos < flowControlHeartbeatNanos ||
        config.idleHeartbeatNanos > slowestFlowControlHeartbeatNanos,
      apiErrors.streamInvalidConfig(
        "flow control ack policy heartbeat needs to be between 1s and 1m0s",
      ),
    ],
    [config.maxAckPending <= 0, apiErrors.consumerAckFcRequiresMaxAckPending],
    [hasAckWait, apiErrors.consumerAckFcRequiresNoAckWait],
    [config.maxDeliver > 0, apiErrors.consumerAckFcRequiresNoMaxDeliver],
  ]);
}

export function checkBackoffLength(config: ConsumerConfig): ApiError | null {
  const { length } = config.backoffNanos;
  return length > 0 && config.maxDeliver !== -1 && length > config.maxDeliver
    ? apiErrors.consumerMaxDeliverBackoff
    : null;
}

function checkDescription(config: ConsumerConfig): ApiError | null {
  return utf8Bytes(config.description).length > maxDescriptionBytes
    ? apiErrors.consumerDescriptionTooLong(maxDescriptionBytes)
    : null;
}

function checkPush(config: ConsumerConfig, stream: StreamConfig): ApiError | null {
  if (hasWildcard(config.deliverSubject)) {
    return apiErrors.consumerDeliverToWildcards;
  }
  if (!isValidSubject(config.deliverSubject)) {
    return apiErrors.consumerInvalidDeliverSubject;
  }
  const { deliverSubject, maxAckPending, ackPolicy, idleHeartbeatNanos: heartbeat } = config;
  return firstBroken([
    [stream.subjects.some((own) => isSubset(deliverSubject, own)), apiErrors.consumerDeliverCycle],
    [config.maxWaiting !== 0, apiErrors.consumerPushMaxWaiting],
    [maxAckPending > 0 && ackPolicy === "none", apiErrors.consumerMaxPendingAckPolicyRequired],
    [heartbeat > 0n && heartbeat < minHeartbeatNanos, apiErrors.consumerSmallHeartbeat],
  ]);
}

function checkPull(
  config: ConsumerConfig,
  stream: StreamConfig,
  limits: ConsumerLimits,
): ApiError | null {
  const { ackPolicy, maxRequestBatch: batch, maxRequestExpiresNanos: expires } = config;
  const { serverMaxRequestBatch: maxBatch } = limits;
  return firstBroken([
    [ackPolicy === "none" && stream.retention === "workqueue", apiErrors.consumerPullRequiresAck],
    [config.rateLimitBitsPerSecond > 0n, apiErrors.consumerPullWithRateLimit],
    [config.maxWaiting < 0, apiErrors.consumerMaxWaitingNegative],
    [config.idleHeartbeatNanos > 0n, apiErrors.consumerHbRequiresPush],
    [config.flowControl, apiErrors.consumerFcRequiresPush],
    [batch < 0, apiErrors.consumerMaxRequestBatchNegative],
    [expires !== 0n && expires < bigNanosPerMilli, apiErrors.consumerMaxRequestExpiresTooSmall],
    [maxBatch > 0 && batch > maxBatch, apiErrors.consumerMaxRequestBatchExceeded(maxBatch)],
  ]);
}

function checkLimits(
  config: ConsumerConfig,
  stream: StreamConfig,
  limits: ConsumerLimits,
): ApiError | null {
  const { maxAckPending, inactiveThresholdNanos } = stream.consumerLimits;
  const exceeded = [limits.serverMaxAckPending, limits.accountMaxAckPending, maxAckPending].find(
    (limit) => limit > 0 && config.maxAckPending > limit,
  );
  if (exceeded !== undefined) {
    return apiErrors.consumerMaxPendingAckExcess(exceeded);
  }
  return inactiveThresholdNanos > 0n && config.inactiveThresholdNanos > inactiveThresholdNanos
    ? apiErrors.consumerInactiveThresholdExcess(goDuration(Number(inactiveThresholdNanos)))
    : null;
}

function checkDirect(config: ConsumerConfig): ApiError | null {
  if (!config.direct) {
    return null;
  }
  if (config.deliverSubject === "") {
    return apiErrors.consumerDirectRequiresPush;
  }
  return config.durable === "" ? null : apiErrors.consumerDirectRequiresEphemeral;
}

function checkFilters(config: ConsumerConfig): ApiError | null {
  if (config.filterSubject !== "" && config.filterSubjects.length > 0) {
    return apiErrors.consumerDuplicateFilterSubjects;
  }
  if (config.filterSubjects.includes("")) {
    return apiErrors.consumerEmptyFilter;
  }
  const filters = filtersOf(config);
  if (!filters.every(isValidSubject)) {
    return apiErrors.streamInvalidConfig("invalid subject");
  }
  // A redundant filter does no harm, so filters that are too costly to compare are accepted.
  const budget = new OverlapBudget();
  const isRedundant = PatternTrie.of(filters).hasSubset(budget) && !budget.isExhausted;
  return isRedundant ? apiErrors.consumerOverlappingSubjectFilters : null;
}

interface StartRule {
  readonly policy: string;
  readonly wants: "nothing" | "sequence" | "time" | "filter";
}

const startRules: Readonly<Record<ConsumerConfig["deliverPolicy"], StartRule>> = {
  all: { policy: "all", wants: "nothing" },
  last: { policy: "last", wants: "nothing" },
  last_per_subject: { policy: "last per subject", wants: "filter" },
  new: { policy: "new", wants: "nothing" },
  by_start_sequence: { policy: "by start sequence", wants: "sequence" },
  by_start_time: { policy: "by start time", wants: "time" },
};

function checkStart(config: ConsumerConfig): ApiError | null {
  const { policy, wants } = startRules[config.deliverPolicy];
  const isAlsoSet = (what: string): ApiError =>
    apiErrors.consumerInvalidPolicy(
      `consumer delivery policy is deliver ${policy}, but optional start ${what} is also set`,
    );
  const isNotSet = (what: string): ApiError =>
    apiErrors.consumerInvalidPolicy(
      `consumer delivery policy is deliver ${policy}, but optional ${what} is not set`,
    );
  const hasSequence = config.optStartSequence > 0n;
  const hasTime = config.optStartTimeNanos !== null;
  if (wants === "time") {
    if (!hasTime) {
      return isNotSet("start time");
    }
    return hasSequence ? isAlsoSet("start sequence") : null;
  }
  if (wants === "sequence" && !hasSequence) {
    return isNotSet("start sequence");
  }
  if (wants !== "sequence" && hasSequence) {
    return isAlsoSet("sequence");
  }
  if (hasTime) {
    return isAlsoSet("time");
  }
  return wants === "filter" && filtersOf(config).length === 0 ? isNotSet("filter subject") : null;
}

function checkSampling(config: ConsumerConfig): ApiError | null {
  if (config.sampleFrequency !== "") {
    const text = config.sampleFrequency.replace(/%$/, "");
    if (!wholeNumber.test(text)) {
      return apiErrors.consumerInvalidSampling(
        `strconv.Atoi: parsing ${JSON.stringify(text)}: invalid syntax`,
      );
    }
    if (Number(text) < 0) {
      return apiErrors.consumerInvalidSampling("<nil>");
    }
  }
  return config.flowControl && config.idleHeartbeatNanos === 0n
    ? apiErrors.consumerWithFlowControlNeedsHeartbeats
    : null;
}

function checkNamesMatch(config: ConsumerConfig): ApiError | null {
  return config.durable !== "" && config.name !== "" && config.name !== config.durable
    ? apiErrors.consumerCreateDurableAndNameMismatch
    : null;
}

function checkMetadata(config: ConsumerConfig): ApiError | null {
  return metadataBytes(config.metadata) > maxMetadataBytes
    ? apiErrors.consumerMetadataLength(`${maxMetadataBytes / 1024}KB`)
    : null;
}

function checkPriority(config: ConsumerConfig): ApiError | null {
  const { priorityGroups } = config;
  if (config.priorityPolicy === "none") {
    return firstBroken([
      [priorityGroups.length > 0, apiErrors.consumerPriorityGroupWithPolicyNone],
      [config.priorityTimeoutNanos > 0n, apiErrors.consumerPinnedTtlWithoutPriorityPolicyNone],
    ]);
  }
  const invalid = priorityGroups.find((group) => !groupName.test(group));
  return firstBroken([
    [config.deliverSubject !== "", apiErrors.consumerPushWithPriorityGroup],
    [priorityGroups.length === 0, apiErrors.consumerPriorityPolicyWithoutGroup],
    [invalid === "", apiErrors.consumerEmptyGroupName],
    [invalid !== undefined, apiErrors.consumerInvalidGroupName],
  ]);
}

function checkPlacement(stream: StreamConfig): ApiError | null {
  return (stream.placement?.preferred ?? "") === ""
    ? null
    : apiErrors.streamInvalidConfig("preferred server not permitted in placement");
}

/**
 * Returns null if an existing consumer may be updated. `isBound` means that the current deliver
 * subject has subscribers.
 */
export function checkConsumerUpdate(
  old: ConsumerConfig,
  next: ConsumerConfig,
  isBound: boolean,
): ApiError | null {
  if (sameConsumerConfig(old, next)) {
    return null;
  }
  for (const [field, what] of fixedFields) {
    if (old[field] !== next[field]) {
      return apiErrors.consumerCreate(`${what} can not be updated`);
    }
  }
  const isMoved = old.deliverSubject !== next.deliverSubject;
  const cannot = (what: string): ApiError => apiErrors.consumerCreate(`can not update ${what}`);
  const refusal = firstBroken([
    [isMoved && old.deliverSubject === "", cannot("pull consumer to push based")],
    [isMoved && next.deliverSubject === "", cannot("push consumer to pull based")],
    [isMoved && isBound, apiErrors.consumerNameExist],
    [
      old.maxWaiting !== next.maxWaiting,
      apiErrors.consumerCreate("max waiting can not be updated"),
    ],
  ]);
  return refusal ?? checkKeyOrderUpdate(old, next) ?? checkBackoffLength(next);
}

/** Whether the existing configuration already satisfies a create request for `next`. */
export function sameConsumerConfig(old: ConsumerConfig, next: ConsumerConfig): boolean {
  return goJson(consumerConfigJson(old)) === goJson(consumerConfigJson(next));
}
