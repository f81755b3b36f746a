// Converts a consumer configuration to and from the JSON used in requests, responses and on disk.
// Field names, order and omitted fields match nats-server. Only types are validated, and missing
// fields decode to zero values.

import { utf8Text } from "../../../base/bytes.ts";
import { accepted, type Result, refused } from "../../../base/result.ts";
import { utf8Bytes } from "../../../base/text.ts";
import { goJson } from "../../../formats/go-json.ts";
import { goTime } from "../../../formats/go-time.ts";
import {
  bits64,
  decodeRequest,
  durationNanos,
  field,
  flag,
  integer,
  type Kind,
  listOf,
  mapped,
  maybe,
  optional,
  plainText,
  record,
  type Strictness,
  shape,
  textMap,
  timeNanos,
  word,
} from "../../../formats/json-kinds.ts";
import type { ConsumerConfig } from "./consumer-config.ts";
import { withDeadLetterSubject } from "./dead-letter-config.ts";

const deliverPolicy = word(
  ["all", "last", "last_per_subject", "new", "by_start_sequence", "by_start_time"],
  { alias: "undefined" },
);
const priorityPolicy = word(["none", "overflow", "pinned_client", "prioritized"], {
  refusal: (written) => `unknown priority policy: ${written}`,
});
const action = word(["", "create", "update"], {
  refusal: (written) => `unknown consumer action: ${written}`,
});

type ConfigRecord = ConsumerConfig & { readonly deadLetterSubject: string | null };

const configRecord = record<ConfigRecord>("server.ConsumerConfig", {
  durable: optional("durable_name", plainText),
  name: optional("name", plainText),
  description: optional("description", plainText),
  deliverPolicy: field("deliver_policy", deliverPolicy),
  optStartSequence: optional("opt_start_seq", bits64),
  optStartTimeNanos: optional("opt_start_time", timeNanos),
  ackPolicy: field("ack_policy", word(["none", "all", "explicit", "flow_control"])),
  ackWaitNanos: optional("ack_wait", durationNanos),
  maxDeliver: optional("max_deliver", integer),
  backoffNanos: optional("backoff", listOf(durationNanos)),
  filterSubject: optional("filter_subject", plainText),
  filterSubjects: optional("filter_subjects", listOf(plainText)),
  replay: field("replay_policy", word(["instant", "original"])),
  rateLimitBitsPerSecond: optional("rate_limit_bps", bits64),
  sampleFrequency: optional("sample_freq", plainText),
  maxWaiting: optional("max_waiting", integer),
  maxAckPending: optional("max_ack_pending", integer),
  flowControl: optional("flow_control", flag),
  headersOnly: optional("headers_only", flag),
  maxRequestBatch: optional("max_batch", integer),
  maxRequestExpiresNanos: optional("max_expires", durationNanos),
  maxRequestMaxBytes: optional("max_bytes", integer),
  deliverSubject: optional("deliver_subject", plainText),
  deliverGroup: optional("deliver_group", plainText),
  idleHeartbeatNanos: optional("idle_heartbeat", durationNanos),
  inactiveThresholdNanos: optional("inactive_threshold", durationNanos),
  replicas: field("num_replicas", integer),
  memoryStorage: optional("mem_storage", flag),
  direct: optional("direct", flag),
  sourcing: optional("sourcing", flag),
  metadata: optional("metadata", textMap),
  pauseUntilNanos: optional("pause_until", timeNanos),
  priorityGroups: optional("priority_groups", listOf(plainText)),
  priorityPolicy: optional("priority_policy", priorityPolicy),
  priorityTimeoutNanos: optional("priority_timeout", durationNanos),
  // A Midge extension. Responses report it in the metadata, so that clients that reject unknown
  // fields accept them.
  deadLetterSubject: optional("dead_letter_subject", maybe(plainText)),
});

export const consumerConfigKind: Kind<ConsumerConfig> = mapped(
  configRecord,
  ({ deadLetterSubject, ...config }) => ({
    ...config,
    metadata: withDeadLetterSubject(config.metadata, deadLetterSubject),
  }),
);

/** Returns an object to serialize with goJson. */
export function consumerConfigJson(config: ConsumerConfig): object {
  return configRecord.write({ ...config, deadLetterSubject: null });
}

const requestKind = record<ConsumerRequest>("server.CreateConsumerRequest", {
  stream: field("stream_name", plainText),
  config: field("config", consumerConfigKind),
  action: field("action", action),
  isPedantic: field("pedantic", flag),
});

const descriptionKind = shape("description", {
  name: plainText,
  created: timeNanos,
  config: consumerConfigKind,
});

export interface ConsumerRequest {
  readonly stream: string;
  readonly config: ConsumerConfig;
  readonly action: "" | "create" | "update";
  readonly isPedantic: boolean;
}

/** Decodes a request to create or update a consumer. On failure, the result contains the reason. */
export function decodeConsumerRequest(
  text: string,
  strictness: Strictness,
): Result<ConsumerRequest, string> {
  return decodeRequest(text, requestKind, strictness);
}

export interface ConsumerDescription {
  /** Stored separately, because the configuration has no name if the server generated one. */
  readonly name: string;
  readonly config: ConsumerConfig;
  readonly createdNanos: bigint;
}

/** Encodes the stored configuration of a consumer. */
export function encodeConsumerDescription(description: ConsumerDescription): Uint8Array {
  const { name, config, createdNanos } = description;
  const json = { name, created: goTime(createdNanos) };
  return utf8Bytes(goJson({ ...json, config: consumerConfigJson(config) }));
}

/**
 * An unknown field makes the whole configuration invalid, because this server could not honour it.
 */
export function decodeConsumerDescription(bytes: Uint8Array): Result<ConsumerDescription, string> {
  const decoded = decodeRequest(utf8Text(bytes), descriptionKind, { isStrict: true });
  if (!decoded.ok) {
    return decoded;
  }
  const { name, created, config } = decoded.value;
  return created === null || name === ""
    ? refused("the consumer's stored configuration is incomplete")
    : accepted({ name, config, createdNanos: created });
}
