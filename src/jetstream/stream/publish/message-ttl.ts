// Parses and validates the per-message TTL header Nats-TTL (ADR-43), and computes when a message
// expires.

import { bigNanosPerSecond, microsPerSecond } from "../../../base/time-units.ts";
import { parseGoDuration } from "../../../formats/go-time.ts";
import { withOnlyHeader } from "../../../protocol/headers.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import type { MessageDraft } from "./message-draft.ts";
import { natsHeader } from "./nats-headers.ts";

const digits = /^\d+$/;

export const neverExpires = -1;

/** Admission and expiry both parse a message's TTL, and most messages repeat the previous one. */
const lastParsed: { text: string; seconds: number | null } = { text: "", seconds: 0 };

/** Returns the TTL in seconds, `neverExpires`, 0 for an empty value, or null for an invalid one. */
export function parseTtl(text: string): number | null {
  if (text !== lastParsed.text) {
    lastParsed.seconds = secondsOf(text);
    lastParsed.text = text;
  }
  return lastParsed.seconds;
}

function secondsOf(text: string): number | null {
  if (text === "") {
    return 0;
  }
  if (text.toLowerCase() === "never") {
    return neverExpires;
  }
  if (digits.test(text) && text !== "0") {
    const seconds = Number(text);
    return seconds <= Number.MAX_SAFE_INTEGER ? seconds : null;
  }
  const nanos = parseGoDuration(text);
  return nanos === null || nanos < bigNanosPerSecond ? null : Number(nanos / bigNanosPerSecond);
}

/**
 * Rejects a TTL on a stream that does not allow one. This runs before most other rules, and ignores
 * an invalid TTL.
 */
export function ttlDisabledRefusal(draft: MessageDraft, config: StreamConfig): ApiError | null {
  if (config.allowMessageTtl || draft.isFromOrigin || !draft.headers.has(natsHeader.ttl)) {
    return null;
  }
  const seconds = parseTtl(draft.headers.text(natsHeader.ttl));
  return seconds === null || seconds === 0 ? null : apiErrors.messageTtlDisabled;
}

/**
 * Parses the TTL into the draft. A TTL shorter than the subject delete marker TTL is raised to it,
 * because otherwise the marker of an earlier message could be missed.
 */
export function ttlRefusal(draft: MessageDraft, config: StreamConfig): ApiError | null {
  if (!draft.headers.has(natsHeader.ttl)) {
    return null;
  }
  const seconds = parseTtl(draft.headers.text(natsHeader.ttl));
  if (seconds === null) {
    return apiErrors.messageTtlInvalid;
  }
  draft.ttlSeconds = seconds;
  const mayRaise = seconds > 0 && config.maxMessagesPerSubject !== 1;
  const min = mayRaise ? Number(config.subjectDeleteMarkerTtlNanos / bigNanosPerSecond) : 0;
  if (mayRaise && seconds < min) {
    draft.ttlSeconds = min;
    draft.setHeaders(withOnlyHeader(draft.headerBlock, "Nats-TTL", String(min)));
  }
  return null;
}

/** Returns the expiry time of a message stored at `timeMicros`, or 0 if it has no TTL. */
export function expiryOf(timeMicros: number, ttlSeconds: number): number {
  return ttlSeconds > 0
    ? Math.min(timeMicros + ttlSeconds * microsPerSecond, Number.MAX_SAFE_INTEGER)
    : 0;
}
