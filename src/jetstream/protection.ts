// Classifies the requests that can destroy a stream's messages, and returns the errors with which a
// protected stream refuses them. `api/removals.ts` logs the same requests if they succeed.

import { extensionKeys } from "../formats/extension-keys.ts";
import { goJson } from "../formats/go-json.ts";
import { goDuration } from "../formats/go-time.ts";
import {
  isProtected,
  protectedKey,
  type ReducibleFields,
  type Reduction,
  reductionsOf,
} from "../formats/stream-protection.ts";
import { coveringIn } from "../subjects/pattern-lists.ts";
import { isValidLiteral, isValidSubscription } from "../subjects/subject.ts";
import { type ApiError, apiErrors } from "./api-error.ts";
import { type ConsumerConfig, feedsCopy, filtersOf } from "./consumer/config/consumer-config.ts";
import type { StreamConfig } from "./stream/config/stream-config.ts";
import { streamConfigJson, streamConfigKind } from "./stream/config/stream-config-json.ts";

/** Keeps the operation's error code. The status tells a refusal from a failure of the server. */
function refusal(errorOf: (text: string) => ApiError, request: string): ApiError {
  const error = errorOf(
    `the stream is protected by the metadata ${protectedKey}, and refuses ${request}`,
  );
  return Object.freeze({ ...error, code: 400 });
}

const deletion = refusal(apiErrors.streamDelete, "its deletion");
const purge = refusal(apiErrors.streamPurgeFailed, "a purge of more than one literal subject");
export const protectedRollup: ApiError = refusal(
  apiErrors.streamRollupFailed,
  "a rollup of all messages",
);

export function deletionRefusal({ metadata }: StreamConfig): ApiError | null {
  return isProtected(metadata) ? deletion : null;
}

/** Clients purge one subject whenever they replace an object or compact a key. */
export function purgeRefusal({ metadata }: StreamConfig, filter: string): ApiError | null {
  return isProtected(metadata) && !isValidLiteral(filter) ? purge : null;
}

/** `next` is validated. The caller has already accepted an update that only ends the protection. */
export function updateRefusal(former: StreamConfig, next: StreamConfig): ApiError | null {
  if (!isProtected(former.metadata)) {
    return null;
  }
  // A stream of a definitions file may take the retention that it was created for, and no other.
  const retention = finalRetentionOf(next);
  const reductions = streamReductions(
    retention === finalRetentionOf(former) ? { ...former, retention } : former,
    { ...next, retention },
  );
  if (reductions.length > 0) {
    const changes = reductions.map(reductionText).join(", ");
    return refusal(apiErrors.streamUpdate, `the change of ${changes}`);
  }
  return isProtected(next.metadata)
    ? null
    : refusal(apiErrors.streamUpdate, "an update that removes the key and changes anything else");
}

/**
 * Whether an update has only the stream's name and the empty key. It ends the protection without
 * repeating the configuration, which clients cannot read while a stream is offline.
 */
export function isShortForm(wanted: StreamConfig): boolean {
  const keys = Object.keys(wanted.metadata ?? {}).filter((key) => !key.startsWith("_nats."));
  return (
    keys.length === 1 &&
    wanted.metadata?.[protectedKey] === "" &&
    goJson(streamConfigJson({ ...wanted, name: "", metadata: null })) ===
      goJson(streamConfigJson(streamConfigKind.zero))
  );
}

function finalRetentionOf({ retention, metadata }: StreamConfig): StreamConfig["retention"] {
  const isPending = metadata?.[extensionKeys.definitions.pendingRetention] === "interest";
  return isPending && retention === "limits" ? "interest" : retention;
}

export function streamReductions(former: StreamConfig, next: StreamConfig): readonly Reduction[] {
  const fieldsOf = (config: StreamConfig): ReducibleFields => ({
    max_msgs: config.maxMessages,
    max_bytes: config.maxBytes,
    max_msgs_per_subject: config.maxMessagesPerSubject,
    max_age: Number(config.maxAgeNanos),
    num_replicas: config.replicas,
    retention: config.retention,
  });
  return reductionsOf(fieldsOf(former), fieldsOf(next));
}

export function reductionText({ field, before, after }: Reduction): string {
  const text = (value: number | string): string => {
    if (typeof value === "string" || value <= 0) {
      return typeof value === "string" ? value : "unlimited";
    }
    return field === "max_age" ? goDuration(value) : `${value}`;
  };
  return `${field} from ${text(before)} to ${text(after)}`;
}

/** Returns the patterns of `former` that no pattern of `next` covers. */
export function droppedPatterns(former: readonly string[], next: readonly string[]): string[] {
  const valid = next.filter((pattern) => isValidSubscription(pattern));
  return former.filter((one) => isValidSubscription(one) && coveringIn(valid, one).length === 0);
}

/** Returns the filters that an update narrows or removes. A consumer without a filter has `>`. */
export function droppedFilters(former: ConsumerConfig, next: ConsumerConfig): readonly string[] {
  const [before, after] = [filtersOf(former), filtersOf(next)];
  return after.length === 0 ? [] : droppedPatterns(before.length === 0 ? [">"] : before, after);
}

/**
 * Whether the stream protects the messages that this consumer has not finished. A mirror or source
 * replaces and deletes its own consumer.
 */
export function protectsUnread(stream: StreamConfig, consumer: ConsumerConfig): boolean {
  const isDurable = consumer.durable !== "" && !feedsCopy(consumer);
  return isDurable && stream.retention === "interest" && isProtected(stream.metadata);
}

export function consumerRefusal(change: "delete" | "narrow", unread: string): ApiError {
  const errorOf = change === "delete" ? apiErrors.streamGeneral : apiErrors.consumerCreate;
  return refusal(errorOf, `to ${change} a consumer with ${unread}`);
}
