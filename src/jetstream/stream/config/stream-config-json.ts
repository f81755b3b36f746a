// Converts a stream configuration to and from the JSON used in requests, responses and on disk.
// Field names, order and omitted fields match nats-server. Only types are validated, and missing
// fields decode to zero values.

import { utf8Text } from "../../../base/bytes.ts";
import { accepted, type Result, refused } from "../../../base/result.ts";
import { utf8Bytes } from "../../../base/text.ts";
import { goJson, omitEmpty } from "../../../formats/go-json.ts";
import { goTime } from "../../../formats/go-time.ts";
import {
  bits64,
  count,
  decodeRequest,
  durationNanos,
  type FieldTable,
  field,
  flag,
  integer,
  type Kind,
  listOf,
  maybe,
  optional,
  plainText,
  type RecordKind,
  record,
  type Strictness,
  shape,
  smallCount,
  textMap,
  timeNanos,
  word,
} from "../../../formats/json-kinds.ts";
import type {
  ExternalStream,
  Placement,
  RepublishConfig,
  SourceConsumer,
  StreamConfig,
  StreamSourceConfig,
  SubjectTransformConfig,
} from "./stream-config.ts";

const largestSequence = BigInt(Number.MAX_SAFE_INTEGER);

/** The first sequence must be a safe integer, so that later sequences are exact. */
const firstSequence: Kind<number> = {
  zero: 0,
  typeName: bits64.typeName,
  read(value, place): number {
    const exact = bits64.read(value, place);
    if (exact > largestSequence) {
      place.refuse(`first_seq ${exact} exceeds the maximum of ${largestSequence}`);
    }
    return Number(exact);
  },
};

export const placementKind: RecordKind<Placement> = record("server.Placement", {
  cluster: optional("cluster", plainText),
  tags: optional("tags", listOf(plainText)),
  preferred: optional("preferred", plainText),
});

const republishKind = record<RepublishConfig>("server.RePublish", {
  src: optional("src", plainText),
  dest: field("dest", plainText),
  headersOnly: optional("headers_only", flag),
});

const limitsKind = record<StreamConfig["consumerLimits"]>("server.StreamConsumerLimits", {
  inactiveThresholdNanos: optional("inactive_threshold", durationNanos),
  maxAckPending: optional("max_ack_pending", integer),
});

const compression = word(["none", "s2"], { refusal: () => "unknown compression algorithm" });

const transformKind: RecordKind<SubjectTransformConfig> = record("server.SubjectTransformConfig", {
  src: field("src", plainText),
  dest: field("dest", plainText),
});

const externalKind = record<ExternalStream>("server.ExternalStream", {
  api: field("api", plainText),
  deliver: field("deliver", plainText),
});

const consumerKind = record<SourceConsumer>("server.StreamConsumerSource", {
  name: optional("name", plainText),
  deliverSubject: optional("deliver_subject", plainText),
});

export const sourceKind: RecordKind<StreamSourceConfig> = record("server.StreamSource", {
  name: field("name", plainText),
  optStartSequence: optional("opt_start_seq", bits64),
  optStartTimeNanos: optional("opt_start_time", timeNanos),
  filterSubject: optional("filter_subject", plainText),
  subjectTransforms: optional("subject_transforms", listOf(transformKind)),
  external: optional("external", maybe(externalKind)),
  consumer: optional("consumer", maybe(consumerKind)),
});

export const externalJson: (external: ExternalStream) => object = externalKind.write;

const streamFields: FieldTable<StreamConfig> = {
  name: field("name", plainText),
  description: optional("description", plainText),
  subjects: optional("subjects", listOf(plainText)),
  retention: field("retention", word(["limits", "interest", "workqueue"])),
  maxConsumers: field("max_consumers", integer),
  maxMessages: field("max_msgs", count),
  maxBytes: field("max_bytes", count),
  maxAgeNanos: field("max_age", durationNanos),
  maxMessagesPerSubject: field("max_msgs_per_subject", count),
  maxMessageSize: optional("max_msg_size", smallCount),
  discard: field("discard", word(["old", "new"])),
  storage: field("storage", word(["file", "memory"])),
  replicas: field("num_replicas", integer),
  noAck: optional("no_ack", flag),
  duplicateWindowNanos: optional("duplicate_window", durationNanos),
  placement: optional("placement", maybe(placementKind)),
  mirror: optional("mirror", maybe(sourceKind)),
  sources: optional("sources", listOf(sourceKind, "[]*server.StreamSource")),
  compression: field("compression", compression),
  firstSequence: optional("first_seq", firstSequence),
  subjectTransform: optional("subject_transform", maybe(transformKind)),
  republish: optional("republish", maybe(republishKind)),
  allowDirect: field("allow_direct", flag),
  mirrorDirect: field("mirror_direct", flag),
  discardNewPerSubject: optional("discard_new_per_subject", flag),
  sealed: field("sealed", flag),
  denyDelete: field("deny_delete", flag),
  denyPurge: field("deny_purge", flag),
  allowRollup: field("allow_rollup_hdrs", flag),
  consumerLimits: field("consumer_limits", limitsKind),
  allowMessageTtl: field("allow_msg_ttl", flag),
  subjectDeleteMarkerTtlNanos: optional("subject_delete_marker_ttl", durationNanos),
  allowCounter: optional("allow_msg_counter", flag),
  allowAtomic: optional("allow_atomic", flag),
  allowSchedules: optional("allow_msg_schedules", flag),
  persistMode: optional("persist_mode", word(["default", "async"], { alias: "" })),
  allowBatched: optional("allow_batched", flag),
  metadata: optional("metadata", textMap),
};

export const streamConfigKind: RecordKind<StreamConfig> = record(
  "server.StreamConfig",
  streamFields,
);

/** Returns an object to serialize with goJson. */
export const streamConfigJson: (config: StreamConfig) => object = streamConfigKind.write;
export const placementJson: (placement: Placement) => object = placementKind.write;

const requestKind = record<StreamConfig & { isPedantic: boolean }>("server.StreamConfigRequest", {
  ...streamFields,
  isPedantic: field("pedantic", flag),
});

const descriptionKind = shape("description", { created: timeNanos, config: streamConfigKind });

export interface StreamRequest {
  readonly config: StreamConfig;
  readonly isPedantic: boolean;
}

/** Decodes a request to create or update a stream. On failure, the result contains the reason. */
export function decodeStreamRequest(
  text: string,
  strictness: Strictness,
): Result<StreamRequest, string> {
  const decoded = decodeRequest(text, requestKind, strictness);
  if (!decoded.ok) {
    return decoded;
  }
  const { isPedantic, ...config } = decoded.value;
  return accepted({ config, isPedantic });
}

export interface StreamDescription {
  readonly config: StreamConfig;
  readonly createdNanos: bigint;
}

/** Encodes the stored configuration of a stream. */
export function encodeStreamDescription({ config, createdNanos }: StreamDescription): Uint8Array {
  const description = { created: goTime(createdNanos), config: streamConfigJson(config) };
  return utf8Bytes(goJson(description));
}

/**
 * An unknown field makes the whole configuration invalid, because this server could not honour it.
 */
export function decodeStreamDescription(bytes: Uint8Array): Result<StreamDescription, string> {
  const decoded = decodeRequest(utf8Text(bytes), descriptionKind, { isStrict: true });
  if (!decoded.ok) {
    return decoded;
  }
  const { created, config } = decoded.value;
  return created === null || config.name === ""
    ? refused("the stream's stored configuration is incomplete")
    : accepted({ config, createdNanos: created });
}

/** Returns undefined if there are no transforms. */
export function transformsJson(
  transforms: readonly SubjectTransformConfig[],
): readonly object[] | undefined {
  return omitEmpty(transforms.map(transformKind.write));
}
