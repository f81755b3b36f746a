// Defines the admission rules for sizes and limits: those of a message, a stream, an account and
// the server.

import { utf8Text } from "../../../../base/bytes.ts";
import type { RejectionCause } from "../../../../base/recent-rejections.ts";
import { Fields, parseJsonObject } from "../../../../formats/json-fields.ts";
import { deadLetterIdPrefix, resentIdPrefix } from "../../../../protocol/dead-letter-marks.ts";
import { maxSubjectLength } from "../../../../storage/log/record.ts";
import { mqttLogStream, mqttRetainedStream } from "../../../../subjects/reserved.ts";
import { type ApiError, apiErrors } from "../../../api-error.ts";
import type { StreamConfig } from "../../config/stream-config.ts";
import type { SpaceFreeing, StorageBudget } from "../../stream-deps.ts";
import type { StreamView } from "../../stream-view.ts";
import type { MessageDraft } from "../message-draft.ts";
import { natsHeader } from "../nats-headers.ts";
import { maxHeaderBytes } from "./headers.ts";

/**
 * The result of a rule: the error for the first message of a run, or the number of leading messages
 * that would each be admitted after the ones before them. A rule may count too few, because the
 * rest start the next run. 0 ends the admission without an error.
 */
export type Admitted = number | ApiError;

/** Larger records are rejected because nats-server treats them as corrupt in a file store. */
export const maxFileRecordBytes: number = 32 * 1024 * 1024;

const usedUp: ApiError = apiErrors.streamStoreFailed("sequence numbers exhausted");
const subjectTooLong: ApiError = apiErrors.streamStoreFailed("subject too long");
const tooLarge: ApiError = apiErrors.streamStoreFailed("message too large");
const tooManyMessages: ApiError = apiErrors.streamStoreFailed("maximum messages exceeded");
const tooManyBytes: ApiError = apiErrors.streamStoreFailed("maximum bytes exceeded");
const tooManyOfSubject: ApiError = apiErrors.streamStoreFailed(
  "maximum messages per subject exceeded",
);

/**
 * The errors that the diagnosis reports. `tooManyOfSubject` is not among them, because applications
 * use it as a lock.
 */
export const causeOfError: ReadonlyMap<ApiError, RejectionCause> = new Map([
  [apiErrors.insufficientResources, "serverStorage"],
  [apiErrors.accountResourcesExceeded, "accountStorage"],
  [apiErrors.noLimits, "accountStorage"],
  [tooManyMessages, "streamFull"],
  [tooManyBytes, "streamFull"],
  [apiErrors.streamMessageExceedsMaximum, "messageSize"],
  [apiErrors.streamHeaderExceedsMaximum, "messageSize"],
  [tooLarge, "messageSize"],
]);

export function sizeRule(draft: MessageDraft, config: StreamConfig): Admitted {
  const max = config.maxMessageSize < 0 ? Number.POSITIVE_INFINITY : config.maxMessageSize;
  if (draft.sizeOf(0) > max) {
    return apiErrors.streamMessageExceedsMaximum;
  }
  if (draft.subjectLengthOf(0) > maxSubjectLength) {
    return subjectTooLong;
  }
  if (draft.headerLength > maxHeaderBytes) {
    return apiErrors.streamHeaderExceedsMaximum;
  }
  const safe = Math.min(max, maxSubjectLength, maxHeaderBytes);
  let count = draft.cost("memory") <= safe ? draft.total : 1;
  while (
    count < draft.total &&
    Math.max(draft.sizeOf(count), draft.subjectLengthOf(count)) <= safe
  ) {
    count++;
  }
  return count;
}

export function recordSizeRule(draft: MessageDraft, { storage }: StreamConfig): Admitted {
  if (storage !== "file" || draft.cost(storage) <= maxFileRecordBytes) {
    return draft.total;
  }
  return draft.firstCost(storage) > maxFileRecordBytes ? tooLarge : 1;
}

/** Higher sequences cannot be represented exactly, so two messages could get the same one. */
export function sequenceRule(draft: MessageDraft, view: StreamView): Admitted {
  const left = Number.MAX_SAFE_INTEGER - 1 - view.lastSequence;
  if (left >= draft.total) {
    return draft.total;
  }
  return left > 0 ? left : usedUp;
}

/**
 * Checks the storage limits of the account and the server. Removals in flight are only counted when
 * space is short.
 */
export function budgetRule(
  draft: MessageDraft,
  config: StreamConfig,
  view: StreamView,
  budget: StorageBudget,
): Admitted {
  const { storage } = config;
  const room = budget.room();
  if (draft.cost(storage) <= room - view.addedBytesInFlight) {
    return draft.total;
  }
  const frees = spaceFreeingOf(draft, config);
  // Dead letters arrive in bursts, and are all written to the reserve even if they evict each
  // other.
  const bytesInFlight = frees === "deadLetter" ? view.addedBytesInFlight : view.bytesInFlight;
  return (
    budget.mayStore(draft.firstCost(storage), bytesInFlight, overdraftOf(draft, config), frees) ??
    draft.countWithin(storage, room - bytesInFlight)
  );
}

/**
 * Checks `max_msgs`, `max_bytes` and `max_msgs_per_subject`. Only the discard policy "new" rejects
 * a message.
 */
export function limitsRule(draft: MessageDraft, config: StreamConfig, view: StreamView): Admitted {
  if (config.discard === "old") {
    // If both the stream's limits and a subject's evict messages, the result depends on enforcing
    // them after each message.
    return config.maxMessagesPerSubject > 0 ? countBelowLimits(draft, config, view) : draft.total;
  }
  const { storage, maxMessages, maxBytes, maxMessagesPerSubject, discardNewPerSubject } = config;
  const cost = draft.firstCost(storage);
  const hasMaxMessages = maxMessages > 0 && view.messages >= maxMessages;
  const hasMaxBytes = maxBytes > 0 && view.bytes + cost > maxBytes;
  if (!hasMaxMessages && !hasMaxBytes && !discardNewPerSubject) {
    return countBelowLimits(draft, config, view);
  }
  // A message that replaces the oldest one on its subject can reuse that message's space.
  const replaces =
    maxMessagesPerSubject > 0 && view.messagesOf(draft.subject) >= maxMessagesPerSubject;
  const rollsUp = draft.rollup !== "" || draft.headers.hasValue(natsHeader.rollup);
  if (replaces && discardNewPerSubject && !rollsUp) {
    return tooManyOfSubject;
  }
  if (hasMaxMessages && !replaces) {
    return tooManyMessages;
  }
  return hasMaxBytes && !(replaces && view.oldestCostOf(draft.subject) >= cost) ? tooManyBytes : 1;
}

/**
 * Counts the first message, and those after it that leave the stream within `max_msgs` and
 * `max_bytes`.
 */
function countBelowLimits(draft: MessageDraft, config: StreamConfig, view: StreamView): number {
  const { storage, maxMessages, maxBytes } = config;
  if (draft.total === 1) {
    return 1;
  }
  const count = maxBytes > 0 ? draft.countWithin(storage, maxBytes - view.bytes) : draft.total;
  return maxMessages > 0 ? Math.max(Math.min(count, maxMessages - view.messages), 1) : count;
}

/** The largest marker of a deleted key or object that a full disk accepts. */
const maxMarkerBytes = 8 * 1024;

function spaceFreeingOf(draft: MessageDraft, config: StreamConfig): SpaceFreeing {
  if (isRemoval(draft, config)) {
    return "removal";
  }
  const id = draft.isFromOrigin ? "" : draft.headers.text(natsHeader.messageId);
  return id.startsWith(deadLetterIdPrefix) && !id.startsWith(resentIdPrefix) ? "deadLetter" : null;
}

/**
 * Clients delete a key, an object or a retained MQTT message by publishing a marker, and so does
 * the expiry of a key.
 */
function isRemoval(draft: MessageDraft, config: StreamConfig): boolean {
  const { headers } = draft;
  return (
    !headers.isEmpty &&
    draft.sizeOf(0) <= maxMarkerBytes &&
    (headers.has(natsHeader.keyValueOperation) ||
      headers.has(natsHeader.markerReason) ||
      (config.name === mqttRetainedStream && draft.body.length === 0) ||
      (headers.has(natsHeader.rollup) && isDeletedObject(draft)))
  );
}

/** The metadata of a new object is rejected like its chunks, or it could describe missing ones. */
function isDeletedObject(draft: MessageDraft): boolean {
  const info = draft.subject.startsWith("$O.") ? parseJsonObject(utf8Text(draft.body)) : null;
  return info?.ok === true && new Fields(info.value).boolean("deleted", false);
}

/**
 * The most by which the MQTT session log may exceed the storage limits of its account and the
 * server.
 */
export const maxOverdraftBytes: number = 64 * 1024 * 1024;

/**
 * The MQTT session log can shrink only by further writes, so a header lets those exceed the storage
 * limits.
 */
function overdraftOf({ headers }: MessageDraft, config: StreamConfig): number {
  return !headers.isEmpty && config.name === mqttLogStream
    ? Math.min(Math.max(headers.number(natsHeader.mqttOverdraft) ?? 0, 0), maxOverdraftBytes)
    : 0;
}
