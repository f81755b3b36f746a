// Implements counter streams (ADR-49). A publish carries an increment, and the stream stores the new total, which may be of any
// size. For a sourced message, the origin's total is stored next to the local one, and the increment is the change in the
// origin's total.

import { readableText } from "../../../base/byte-text.ts";
import { utf8Bytes, utf8Text } from "../../../base/bytes.ts";
import { Fields, isJsonObject, parseJson, parseJsonObject } from "../../../base/decode.ts";
import { goJson } from "../../../base/go-json.ts";
import { withOnlyHeader } from "../../../protocol/headers.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import { throwIfAwaited } from "../../store/message-reads.ts";
import { MessageView } from "../../store/message-view.ts";
import { isStagedView } from "../batch/batch-view.ts";
import type { CounterFeature, StreamCore } from "../stream-features.ts";
import type { StreamView } from "../stream-view.ts";
import type { MessageDraft } from "./message-draft.ts";
import { NatsHeaders, natsHeader } from "./nats-headers.ts";

const wholeNumber = /^[+-]?\d+$/;
const plainTotal = /^\{"val":"(-?\d+)"\}$/;

/** The last total, as decimal text, by origin stream and then by subject. */
export type CounterSources = Map<string, Map<string, string>>;

export interface CounterState {
  readonly total: bigint;
  readonly sources: CounterSources;
}

/** Headers that cannot be combined with a counter increment. */
const incompatible = [
  natsHeader.rollup,
  natsHeader.expectedStream,
  natsHeader.expectedLastMessageId,
  natsHeader.expectedLastSubjectSequenceSubject,
  natsHeader.expectedLastSequence,
  natsHeader.expectedLastSubjectSequence,
] as const;

export class Counter implements CounterFeature {
  readonly #core: StreamCore;
  /** Created on first use. */
  #view: MessageView | null = null;
  #headers: NatsHeaders | null = null;

  constructor(core: StreamCore) {
    this.#core = core;
  }

  check(draft: MessageDraft): ApiError | null {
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
    if (!this.#core.config.allowCounter) {
      return apiErrors.messageIncrDisabled;
    }
    if (draft.bodyLength > 0) {
      return apiErrors.messageIncrPayload;
    }
    return incompatible.some((header) => headers.hasValue(header))
      ? apiErrors.messageIncrInvalid
      : null;
  }

  apply(draft: MessageDraft, view: StreamView): ApiError | null {
    if (!this.#core.config.allowCounter) {
      return null;
    }
    const increment = incrementOf(draft);
    if (increment === null) {
      return apiErrors.messageIncrMissing;
    }
    const state = this.#stateOf(draft.subject, view);
    const step = state === null ? null : this.#stepOf(draft, increment, state);
    if (state === null || step === null) {
      return apiErrors.messageCounterBroken;
    }
    const total = String(state.total + step);
    draft.setBody(utf8Bytes(`{"val":"${total}"}`));
    draft.counterValue = total;
    if (state.sources.size > 0) {
      const text = sourcesText(state.sources);
      draft.setHeaders(withOnlyHeader(draft.headerBlock, "Nats-Counter-Sources", text));
    }
    return draft.headerLength + draft.bodyLength > this.#core.settings.maxPayload
      ? apiErrors.streamMessageExceedsMaximum
      : null;
  }

  /**
   * Returns the amount to add. For a sourced message, that is the change in the origin's total, and the new total is recorded.
   */
  #stepOf(draft: MessageDraft, increment: bigint, state: CounterState): bigint | null {
    const source = readableText(draft.headers.text(natsHeader.streamSource));
    if (source === "") {
      return increment;
    }
    const total = totalOf(draft.body);
    if (total === null) {
      return null;
    }
    const [stream = "", , , , subject = readableText(draft.subject)] = source.split(" ");
    const subjects = state.sources.get(stream) ?? new Map<string, string>();
    const step = total - wholeNumberOf(subjects.get(subject) ?? "");
    subjects.set(subject, String(total));
    state.sources.set(stream, subjects);
    draft.setHeaders(withOnlyHeader(draft.headerBlock, "Nats-Incr", String(step)));
    return step;
  }

  /** Returns the current state of a subject's counter, or null if its last message is not a valid counter. */
  #stateOf(subject: string, view: StreamView): CounterState | null {
    const sequence = view.lastSequenceOf(subject);
    if (sequence === 0) {
      return { total: 0n, sources: new Map() };
    }
    const staged = isStagedView(view) ? view.stagedAt(sequence) : null;
    if (staged !== null) {
      return stateIn(staged.body, staged.headers);
    }
    this.#view ??= new MessageView();
    this.#headers ??= new NatsHeaders();
    const message = this.#view;
    const headers = this.#headers;
    if (!this.#core.store.read(sequence, message)) {
      // The read found the message damaged.
      throwIfAwaited(this.#core.store, sequence);
      return { total: 0n, sources: new Map() };
    }
    headers.read(message.bytes, message.headerStart, message.headerLength);
    return stateIn(message.body, headers);
  }
}

/** Returns null if the Nats-Incr header is missing or is not an integer. */
function incrementOf(draft: MessageDraft): bigint | null {
  const text = draft.headers.text(natsHeader.increment);
  return wholeNumber.test(text) ? BigInt(text.startsWith("+") ? text.slice(1) : text) : null;
}

function stateIn(body: Uint8Array, headers: NatsHeaders): CounterState | null {
  const total = totalOf(body);
  const sources = sourcesIn(headers.value(natsHeader.counterSources));
  return total === null || sources === null ? null : { total, sources };
}

/**
 * Parses a body such as `{"val":"17"}`. A missing or non-numeric value counts as 0. Returns null if the body has another form.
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
  return fields.problem === null ? wholeNumberOf(value) : null;
}

function wholeNumberOf(text: string): bigint {
  return wholeNumber.test(text) ? BigInt(text.startsWith("+") ? text.slice(1) : text) : 0n;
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
  return [...map].sort(([a], [b]) => (a < b ? -1 : 1));
}
