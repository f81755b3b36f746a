// Rejects a message that is too large, or that does not fit into a full stream with the discard policy "new". The result depends
// only on the message, the configuration and the view.

import { maxSubjectLength } from "../../../../storage/log/record.ts";
import { mqttLogStream } from "../../../../subjects/reserved.ts";
import { type ApiError, apiErrors } from "../../../api-error.ts";
import { messageCost } from "../../../store/message-cost.ts";
import type { StreamConfig } from "../../config/stream-config.ts";
import type { StreamView } from "../../stream-view.ts";
import type { MessageDraft } from "../message-draft.ts";
import { natsHeader } from "../nats-headers.ts";
import { maxHeaderBytes } from "./headers.ts";

/** Larger records are rejected because nats-server treats them as corrupt in a file store. */
export const maxFileRecordBytes: number = 32 * 1024 * 1024;

/** The highest sequence that a stream may skip to. It leaves about four billion safe integers for further messages. */
export const largestJump: number = 2 ** 53 - 2 ** 32;

const usedUp: ApiError = apiErrors.streamStoreFailed("sequence numbers exhausted");
const subjectTooLong: ApiError = apiErrors.streamStoreFailed("subject too long");
const tooLarge: ApiError = apiErrors.streamStoreFailed("message too large");
const tooManyMessages: ApiError = apiErrors.streamStoreFailed("maximum messages exceeded");
const tooManyBytes: ApiError = apiErrors.streamStoreFailed("maximum bytes exceeded");
const tooManyOfSubject: ApiError = apiErrors.streamStoreFailed(
  "maximum messages per subject exceeded",
);

export function costOf(draft: MessageDraft, config: StreamConfig): number {
  return messageCost(config.storage, draft.subject.length, draft.headerLength, draft.bodyLength);
}

export function recordSizeRefusal(cost: number, config: StreamConfig): ApiError | null {
  return config.storage === "file" && cost > maxFileRecordBytes ? tooLarge : null;
}

/** Higher sequences cannot be represented exactly, so two messages could get the same one. */
export function sequenceRefusal(view: StreamView): ApiError | null {
  return view.lastSequence >= Number.MAX_SAFE_INTEGER - 1 ? usedUp : null;
}

export function sizeRefusal(draft: MessageDraft, config: StreamConfig): ApiError | null {
  const max = config.maxMessageSize;
  if (max >= 0 && draft.headerLength + draft.bodyLength > max) {
    return apiErrors.streamMessageExceedsMaximum;
  }
  if (draft.subject.length > maxSubjectLength) {
    return subjectTooLong;
  }
  return draft.headerLength > maxHeaderBytes ? apiErrors.streamHeaderExceedsMaximum : null;
}

/** A message that replaces the oldest one on its subject can reuse that message's space. */
export function fullRefusal(
  draft: MessageDraft,
  config: StreamConfig,
  view: StreamView,
  cost: number,
): ApiError | null {
  const isLimited = config.maxMessages > 0 || config.maxBytes > 0 || config.discardNewPerSubject;
  if (config.discard !== "new" || !isLimited) {
    return null;
  }
  const max = config.maxMessagesPerSubject;
  const replaces = max > 0 && view.messagesOf(draft.subject) >= max;
  const rollsUp = draft.rollup !== "" || draft.headers.hasValue(natsHeader.rollup);
  if (replaces && config.discardNewPerSubject && !rollsUp) {
    return tooManyOfSubject;
  }
  if (config.maxMessages > 0 && view.messages >= config.maxMessages && !replaces) {
    return tooManyMessages;
  }
  if (config.maxBytes > 0 && view.bytes + cost > config.maxBytes) {
    const fits = replaces && view.oldestCostOf(draft.subject) >= cost;
    return fits ? null : tooManyBytes;
  }
  return null;
}

/** The most by which the MQTT session log may exceed the storage limits of its account and the server. */
export const maxOverdraftBytes: number = 64 * 1024 * 1024;

/** The MQTT session log can shrink only by further writes, so a header lets those exceed the storage limits. */
export function overdraftOf({ headers }: MessageDraft, config: StreamConfig): number {
  return headers.count > 0 && config.name === mqttLogStream
    ? Math.min(Math.max(headers.number(natsHeader.mqttOverdraft) ?? 0, 0), maxOverdraftBytes)
    : 0;
}
