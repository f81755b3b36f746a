// Runs the admission rules for a message in order and stops at the first rejection. The rules change nothing but the draft.
// Messages from a mirror, a source or the server itself skip the rules that apply only to clients.

import { containedError, unexpectedErrorText } from "../../../base/input-guard.ts";
import type { Log } from "../../../ports/log.ts";
import type { SubjectTransform } from "../../../subjects/transform.ts";
import { type ApiError, apiErrors, unreadableNow } from "../../api-error.ts";
import { messageTag } from "../../store/message-store.ts";
import { UnreadableError } from "../../store/unreadable.ts";
import { type SchedulingStream, scheduleRefusal } from "../schedule/schedule-rules.ts";
import type { StorageBudget, StreamSettings } from "../stream-deps.ts";
import type { StreamView } from "../stream-view.ts";
import { addToCounter, incrementRefusal } from "./counter.ts";
import type { MessageDraft } from "./message-draft.ts";
import { ttlDisabledRefusal, ttlRefusal } from "./message-ttl.ts";
import { natsHeader } from "./nats-headers.ts";
import {
  duplicateOf,
  expectedMessageIdRefusal,
  expectedSequenceRefusal,
  expectedStreamRefusal,
  expectedSubjectSequenceRefusal,
  rollupRefusal,
  sourceHeaderRefusal,
} from "./rules/headers.ts";
import {
  costOf,
  fullRefusal,
  overdraftOf,
  recordSizeRefusal,
  sequenceRefusal,
  sizeRefusal,
} from "./rules/limits.ts";

/** The parts of the stream that the rules use. */
export interface AdmittingStream extends SchedulingStream {
  readonly budget: StorageBudget;
  readonly settings: StreamSettings;
  readonly log: Log;
  /** Whether any consumer's filter matches this subject. */
  isWanted(subject: string): boolean;
}

/** Holds the result of `admit` in its own fields, which are valid until the next call. */
export class Admission {
  error: ApiError | null = null;
  /** The sequence of the earlier message with the same ID, or 0 if the message is not a duplicate. */
  duplicateOf = 0;
  transform: SubjectTransform | null = null;
  readonly #stream: AdmittingStream;

  constructor(stream: AdmittingStream) {
    this.#stream = stream;
  }

  /** Records the rules' decisions in the draft, which must have its untransformed subject set and its headers parsed. */
  admit(draft: MessageDraft, view: StreamView): this {
    this.duplicateOf = 0;
    draft.isUnwanted = false;
    try {
      this.error = this.#refusal(draft, view);
    } catch (error) {
      this.duplicateOf = 0;
      this.error =
        error instanceof UnreadableError
          ? apiErrors.streamStoreFailed(unreadableNow)
          : this.contain(error);
    }
    return this;
  }

  /** Logs an unexpected exception from reading or validating a publish, and returns the error for the publisher. */
  contain(error: unknown): ApiError {
    const { log, config } = this.#stream;
    log.error(`JetStream publish to stream '${config.name}': ${containedError(error)}`);
    return apiErrors.streamStoreFailed(unexpectedErrorText);
  }

  #refusal(draft: MessageDraft, view: StreamView): ApiError | null {
    const { config, store, settings } = this.#stream;
    const { transform } = this;
    if (transform !== null) {
      draft.subject = transform.apply(draft.subject) ?? draft.subject;
    }
    if (config.sealed) {
      return apiErrors.streamSealed;
    }
    const oversized = sizeRefusal(draft, config);
    if (oversized !== null) {
      return oversized;
    }
    if (draft.headers.count > 0) {
      const refusal = this.#headerRefusal(draft, view);
      if (refusal !== null || this.duplicateOf > 0) {
        return refusal;
      }
    }
    const broken = config.allowCounter
      ? addToCounter(draft, view, store, settings.maxPayload)
      : null;
    // The size is checked again because counters and schedules can enlarge a message.
    return (
      broken ??
      sizeRefusal(draft, config) ??
      sequenceRefusal(view) ??
      this.#roomRefusal(draft, view)
    );
  }

  #headerRefusal(draft: MessageDraft, view: StreamView): ApiError | null {
    const { config } = this.#stream;
    const hasOnlyId = draft.headers.hasOnly(natsHeader.messageId);
    const early = hasOnlyId
      ? null
      : (incrementRefusal(draft, config) ??
        expectedStreamRefusal(draft, config.name) ??
        ttlDisabledRefusal(draft, config));
    if (early !== null) {
      return early;
    }
    // Duplicates are checked before expected sequences, so that a retried publish is reported as a duplicate and not as a
    // conflict.
    const known = duplicateOf(draft, view);
    if (known > 0 && config.mirror === null) {
      this.duplicateOf = known;
      return null;
    }
    if (hasOnlyId) {
      return null;
    }
    return (
      expectedSubjectSequenceRefusal(draft, view) ??
      expectedSequenceRefusal(draft, view) ??
      scheduleRefusal(draft, view, this.#stream) ??
      sourceHeaderRefusal(draft) ??
      expectedMessageIdRefusal(draft, view) ??
      rollupRefusal(draft, config)
    );
  }

  #roomRefusal(draft: MessageDraft, view: StreamView): ApiError | null {
    const { config, budget } = this.#stream;
    if (config.retention === "interest" && !this.#stream.isWanted(draft.subject)) {
      draft.isUnwanted = true;
      return null;
    }
    const expiry = draft.headers.count > 0 ? ttlRefusal(draft, config) : null;
    if (expiry !== null) {
      return expiry;
    }
    const cost = costOf(draft, config);
    tag(draft);
    return (
      (cost <= budget.room() - view.addedBytesInFlight
        ? null
        : budget.mayStore(cost, view.bytesInFlight, overdraftOf(draft, config))) ??
      recordSizeRefusal(cost, config) ??
      fullRefusal(draft, config, view, cost)
    );
  }
}

function tag(draft: MessageDraft): void {
  if (draft.messageId !== "") {
    draft.tags |= messageTag.messageId;
  }
  if (draft.headers.has(natsHeader.streamSource)) {
    draft.tags |= messageTag.sourced;
  }
}
