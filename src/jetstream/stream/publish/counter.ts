// Implements counter streams (ADR-49). A publish carries an increment, and the stream stores the
// new total, which may be of any size. For a sourced message, the origin's total is stored next to
// the local one, and the increment is the change in the origin's total.

import { utf8Text } from "../../../base/bytes.ts";
import { compareText, utf8Bytes } from "../../../base/text.ts";
import { goJson } from "../../../formats/go-json.ts";
import { Fields, isJsonObject, parseJson, parseJsonObject } from "../../../formats/json-fields.ts";
import { withOnlyHeader } from "../../../protocol/headers.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import type { MessageStore } from "../../store/message-store.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import type { StreamView } from "../stream-view.ts";
import type { MessageDraft } from "./message-draft.ts";
import { natsHeader } from "./nats-headers.ts";
import { lastMessageOf } from "./rules/headers.ts";

const wholeNumber = /^[+-]?\d+$/;
const plainTotal = /^\{"val":"(-?\d+)"\}$/;

/** The last total, as decimal text, by origin stream and then by subject. */
export type CounterSources = Map<string, Map<string, string>>;

/** Headers that cannot be combined with a counter increment. */
const incompatible = [
  natsHeader.rollup,
  natsHeader.expectedStream,
  natsHeader.expectedLastMessageId,
  natsHeader.expectedLastSubjectSequenceSubject,
  natsHeader.expectedLastSequence,
  natsHeader.expectedLastSubjectSequence,
] as const;

/** Validates the Nats-Incr header. This is the first of the header rules. */
export function incrementRefusal(draft: MessageDraft, config: StreamConfig): ApiError | null {
  const { headers } = draft;
  if (!headers.hasValue(natsHeader.increment)) {
    return null;
  }
  if (incrementOf(draft) === null) {
    return apiErrors.messageIncrInvalid;
  }
  if (draft.isFromOrigin) {
    return null;
  }
  if (!config.allowCounter) {
    return apiErrors.messageIncrDisabled;
  }
  if (draft.bodyLength > 0) {
    return apiErrors.messageIncrPayload;
  }
  return incompatible.some((header) => headers.hasValue(header))
    ? apiErrors.messageIncrInvalid
    : null;
}

/**
 * Sets the body and `counterValue` to the new total. Runs after the header rules and before the
 * final size checks.
 */
export function addToCounter(
  draft: MessageDraft,
  view: StreamView,
  store: MessageStore,
  maxPayload: number,
): ApiError | null {
  const increment = incrementOf(draft);
  if (increment === null) {
    return apiErrors.messageIncrMissing;
  }
  const last = lastMessageOf(draft.subject, view, store);
  const former = last === null ? 0n : totalOf(last.body);
  const sources = sourcesIn(last?.headers.value(natsHeader.counterSources) ?? null);
  const step = former === null || sources === null ? null : stepOf(draft, increment, sources);
  if (former === null || sources === null || step === null) {
    return apiErrors.messageCounterBroken;
  }
  draft.counterValue = String(former + step);
  draft.setBody(utf8Bytes(`{"val":"${draft.counterValue}"}`));
  if (sources.size > 0) {
    const text = sourcesText(sources);
    draft.setHeaders(withOnlyHeader(draft.headerBlock, "Nats-Counter-Sources", text));
  }
  return draft.headerLength + draft.bodyLength > maxPayload
    ? apiErrors.streamMessageExceedsMaximum
    : null;
}

/**
 * Returns the amount to add. For a sourced message, that is the change in the origin's total, and
 * the new total is recorded.
 */
function stepOf(draft: MessageDraft, increment: bigint, sources: CounterSources): bigint | null {
  const source = draft.headers.text(natsHeader.streamSource);
  if (source === "") {
    return increment;
  }
  const total = totalOf(draft.body);
  if (total === null) {
    return null;
  }
  const [stream = "", , , , subject = draft.subject] = source.split(" ");
  const subjects = sources.get(stream) ?? new Map<string, string>();
  const step = total - (integerOf(subjects.get(subject) ?? "") ?? 0n);
  subjects.set(subject, String(total));
  sources.set(stream, subjects);
  draft.setHeaders(withOnlyHeader(draft.headerBlock, "Nats-Incr", String(step)));
  return step;
}

/** Returns null if the Nats-Incr header is missing or is not an integer. */
function incrementOf(draft: MessageDraft): bigint | null {
  return integerOf(draft.headers.text(natsHeader.increment));
}

/**
 * Parses a body such as `{"val":"17"}`. A missing or non-numeric value counts as 0. Returns null if
 * the body has another form.
 */
export function totalOf(body: Uint8Array): bigint | null {
  const text = utf8Text(body);
  const plain = plainTotal.exec(text)?.[1];
  if (plain !== undefined) {
    return BigInt(plain);
  }
  const parsed = parseJsonObject(text);
  if (!parsed.ok) {
    return null;
  }
  const fields = new Fields(parsed.value);
  const value = fields.string("val", "");
  return fields.problem === null ? (integerOf(value) ?? 0n) : null;
}

function integerOf(text: string): bigint | null {
  return wholeNumber.test(text) ? BigInt(text.startsWith("+") ? text.slice(1) : text) : null;
}

/** Parses the value of Nats-Counter-Sources. Returns null if it is malformed. */
export function sourcesIn(value: Uint8Array | null): CounterSources | null {
  const sources: CounterSources = new Map();
  if (value === null || value.length === 0) {
    return sources;
  }
  const parsed = parseJson(utf8Text(value));
  if (!parsed.ok || !isJsonObject(parsed.value)) {
    return null;
  }
  for (const [stream, subjects] of Object.entries(parsed.value)) {
    if (!isJsonObject(subjects)) {
      return null;
    }
    const totals: Map<string, string> = new Map();
    for (const [subject, total] of Object.entries(subjects)) {
      if (typeof total !== "string") {
        return null;
      }
      totals.set(subject, total);
    }
    sources.set(stream, totals);
  }
  return sources;
}

/** Serializes the sources as JSON with sorted keys. */
export function sourcesText(sources: CounterSources): string {
  const streams = sortedEntries(sources).map(([stream, subjects]) => {
    const totals = sortedEntries(subjects).map(
      ([subject, total]) => `${goJson(subject)}:${goJson(total)}`,
    );
    return `${goJson(stream)}:{${totals.join(",")}}`;
  });
  return `{${streams.join(",")}}`;
}

function sortedEntries<T>(map: ReadonlyMap<string, T>): readonly (readonly [string, T])[] {
  return [...map].sort(([a], [b]) => compareText(a, b));
}
