// Checks the headers with which a publisher states its expectations or requests a rollup. A message
// with such headers is always a run of one, so these rules only reject it or not.

import { goQuote } from "../../../../formats/go-quote.ts";
import { isProtected } from "../../../../formats/stream-protection.ts";
import type { Clock } from "../../../../ports/clock.ts";
import { mqttLateMillis, mqttRetainedStream } from "../../../../subjects/reserved.ts";
import { type ApiError, apiErrors } from "../../../api-error.ts";
import { apiLevel } from "../../../engine-settings.ts";
import { protectedRollup } from "../../../protection.ts";
import { throwIfAwaited } from "../../../store/message-reads.ts";
import type { MessageStore } from "../../../store/message-store.ts";
import { MessageView } from "../../../store/message-view.ts";
import type { StreamConfig } from "../../config/stream-config.ts";
import type { StreamView } from "../../stream-view.ts";
import type { MessageDraft } from "../message-draft.ts";
import { NatsHeaders, natsHeader } from "../nats-headers.ts";
import { isStagedView } from "../staged-view.ts";

/** The largest header length that fits the length field of a stored record. */
export const maxHeaderBytes = 65_535;

export function expectedStreamRefusal(draft: MessageDraft, name: string): ApiError | null {
  const expected = draft.headers.text(natsHeader.expectedStream);
  return expected === "" || expected === name ? null : apiErrors.streamNotMatch;
}

/** Only the server may set Nats-Stream-Source. */
export function sourceHeaderRefusal(draft: MessageDraft): ApiError | null {
  return !draft.isFromOrigin && draft.headers.hasValue(natsHeader.streamSource)
    ? apiErrors.messageSourceHdrNotAllowed
    : null;
}

/** Whether Nats-Required-Api-Level is invalid or above this server's API level. */
export function needsLaterApi(headers: NatsHeaders): boolean {
  const level = headers.number(natsHeader.requiredApiLevel);
  return level !== null && (level < 0 || level > apiLevel);
}

/** The expectation may refer to a different subject, which may contain wildcards. */
export function expectedSubjectSequenceRefusal(
  draft: MessageDraft,
  view: StreamView,
): ApiError | null {
  const expected = draft.headers.number(natsHeader.expectedLastSubjectSequence);
  const other = draft.headers.text(natsHeader.expectedLastSubjectSequenceSubject);
  if (expected === null) {
    return other === "" ? null : apiErrors.streamExpectedLastSeqPerSubjectInvalid;
  }
  const last = view.lastSequenceOf(other === "" ? draft.subject : other);
  return last === expected ? null : apiErrors.streamWrongLastSequence(last);
}

export function expectedSequenceRefusal(draft: MessageDraft, view: StreamView): ApiError | null {
  const expected = draft.headers.number(natsHeader.expectedLastSequence);
  const last = view.lastSequence;
  return expected === null || expected === last ? null : apiErrors.streamWrongLastSequence(last);
}

export function expectedMessageIdRefusal(draft: MessageDraft, view: StreamView): ApiError | null {
  const expected = draft.headers.text(natsHeader.expectedLastMessageId);
  if (expected === "" || expected === view.lastMessageId) {
    return null;
  }
  return apiErrors.streamWrongLastMsgId(view.lastMessageId);
}

/**
 * A retained MQTT message may have waited in a partition, while its publisher moved to another
 * server and published a newer one. A will counts as late however short its delay was.
 */
export function lateRetainedRefusal(
  draft: MessageDraft,
  view: StreamView,
  {
    config,
    store,
    clock,
  }: { readonly config: StreamConfig; readonly store: MessageStore; readonly clock: Clock },
): ApiError | null {
  const atMillis =
    config.name === mqttRetainedStream ? draft.headers.number(natsHeader.mqttRetainedAt) : null;
  const isWill = atMillis !== null && draft.headers.has(natsHeader.mqttRetainedWill);
  if (atMillis === null || (!isWill && clock.wallMillis() - atMillis < mqttLateMillis)) {
    return null;
  }
  const sequence = view.lastSequenceOf(draft.subject);
  // A message that is still being replicated cannot be read.
  if (sequence > store.state.lastSequence) {
    return isWill ? apiErrors.streamWrongLastSequence(sequence) : null;
  }
  const last = lastMessageOf(draft.subject, view, store);
  if (last === null) {
    return null;
  }
  // A clock that was ahead must not make a message seem later than its own storing, or than the
  // present.
  const statedMillis = last.headers.number(natsHeader.mqttRetainedAt) ?? 0;
  const lastMillis = Math.min(statedMillis, message.timeMicros / 1000);
  return lastMillis > atMillis && lastMillis <= clock.wallMillis()
    ? apiErrors.streamWrongLastSequence(sequence)
    : null;
}

export function mayRollUp(config: StreamConfig): boolean {
  return config.allowRollup && !config.denyPurge;
}

/** Returns the value of Nats-Rollup in lower case, or "" if there is none. */
export function requestedRollup(headers: NatsHeaders): string {
  const text = headers.text(natsHeader.rollup);
  return text === "" || text === "sub" ? text : text.toLowerCase();
}

/**
 * Sets the draft's rollup. If rollups are not allowed, one from the server or an origin is ignored
 * instead of rejected.
 */
export function rollupRefusal(draft: MessageDraft, config: StreamConfig): ApiError | null {
  const requested = requestedRollup(draft.headers);
  if (requested === "") {
    return null;
  }
  const isAllowed = mayRollUp(config);
  if (!isAllowed && !draft.isFromOrigin) {
    return apiErrors.streamRollupFailed("rollup not permitted");
  }
  if (requested !== "sub" && requested !== "all") {
    return apiErrors.streamRollupFailed(`rollup value invalid: ${goQuote(requested)}`);
  }
  if (requested === "all" && isProtected(config.metadata)) {
    return draft.isFromOrigin ? null : protectedRollup;
  }
  if (isAllowed) {
    draft.rollup = requested;
  }
  return null;
}

const message: MessageView = new MessageView();
const lastHeaders: NatsHeaders = new NatsHeaders();

/**
 * Reads the last message of a subject, which may be stored, in flight or staged, for the rules that
 * depend on its contents. Returns null if there is none. The result is valid until the next call.
 * Throws UnreadableError.
 */
export function lastMessageOf(
  subject: string,
  view: StreamView,
  store: MessageStore,
): { readonly headers: NatsHeaders; readonly body: Uint8Array } | null {
  const sequence = view.lastSequenceOf(subject);
  const staged = sequence > 0 && isStagedView(view) ? view.stagedAt(sequence) : null;
  if (sequence === 0 || staged !== null) {
    return staged;
  }
  if (!store.read(sequence, message)) {
    // The read found the message damaged.
    throwIfAwaited(store, sequence);
    return null;
  }
  lastHeaders.read(message.bytes, message.headerStart, message.headerLength);
  return { headers: lastHeaders, body: message.body };
}
