// Runs the admission rules for a message in order and stops at the first rejection. The rules change nothing but the draft.
// Messages from a mirror, a source or the server itself skip the rules that apply only to clients.

import type { SubjectTransform } from "../../../subjects/transform.ts";
import { type ApiError, apiErrors, unreadableNow } from "../../api-error.ts";
import { messageTag } from "../../store/message-store.ts";
import { UnreadableError } from "../../store/unreadable.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import type { StorageBudget } from "../stream-deps.ts";
import type { Admission, CounterFeature, ScheduleFeature } from "../stream-features.ts";
import type { StreamView } from "../stream-view.ts";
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
  recordSizeRefusal,
  sequenceRefusal,
  sizeRefusal,
} from "./rules/limits.ts";

/** The parts of the stream that the rules use. */
export interface AdmissionDeps {
  readonly config: StreamConfig;
  readonly budget: StorageBudget;
  readonly transform: SubjectTransform | null;
  readonly counter: CounterFeature | null;
  readonly schedules: ScheduleFeature | null;
  /** Whether any consumer's filter matches this subject. */
  isWanted(subject: string): boolean;
  /** Logs an unexpected exception from a rule, and returns the error for the publisher. */
  contain(error: unknown): ApiError;
}

/** Holds the result of `admit` in its own fields, which are valid until the next call. */
export class AdmissionRules implements Admission {
  error: ApiError | null = null;
  duplicateOf = 0;
  isUnwanted = false;
  readonly #deps: AdmissionDeps;

  constructor(deps: AdmissionDeps) {
    this.#deps = deps;
  }

  admit(draft: MessageDraft, view: StreamView): Admission {
    this.duplicateOf = 0;
    this.isUnwanted = false;
    draft.isUnwanted = false;
    try {
      this.error = this.#refusal(draft, view);
    } catch (error) {
      this.duplicateOf = 0;
      this.error =
        error instanceof UnreadableError
          ? apiErrors.streamStoreFailed(unreadableNow)
          : this.#deps.contain(error);
    }
    return this;
  }

  #refusal(draft: MessageDraft, view: StreamView): ApiError | null {
    const { config, counter, transform } = this.#deps;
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
    const broken = config.allowCounter ? (counter?.apply(draft, view) ?? null) : null;
    // The size is checked again because counters and schedules can enlarge a message.
    return (
      broken ??
      sizeRefusal(draft, config) ??
      sequenceRefusal(view) ??
      this.#roomRefusal(draft, view)
    );
  }

  #headerRefusal(draft: MessageDraft, view: StreamView): ApiError | null {
    const { config, schedules } = this.#deps;
    const hasOnlyId = draft.headers.hasOnly(natsHeader.messageId);
    const early = hasOnlyId
      ? null
      : (this.#incrementRefusal(draft) ??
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
      (schedules === null ? withoutSchedules(draft) : schedules.check(draft, view)) ??
      sourceHeaderRefusal(draft) ??
      expectedMessageIdRefusal(draft, view) ??
      rollupRefusal(draft, config)
    );
  }

  #incrementRefusal(draft: MessageDraft): ApiError | null {
    if (!draft.headers.hasValue(natsHeader.increment)) {
      return null;
    }
    const { counter } = this.#deps;
    return counter === null ? apiErrors.messageIncrDisabled : counter.check(draft);
  }

  #roomRefusal(draft: MessageDraft, view: StreamView): ApiError | null {
    const { config, budget } = this.#deps;
    if (config.retention === "interest" && !this.#deps.isWanted(draft.subject)) {
      this.isUnwanted = true;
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
      budget.mayStore(cost, view.bytesInLine) ??
      recordSizeRefusal(cost, config) ??
      fullRefusal(draft, config, view, cost)
    );
  }
}

function withoutSchedules(draft: MessageDraft): ApiError | null {
  return draft.headers.hasValue(natsHeader.schedule) && !draft.isFromOrigin
    ? apiErrors.messageSchedulesDisabled
    : null;
}

function tag(draft: MessageDraft): void {
  if (draft.messageId !== "") {
    draft.tags |= messageTag.messageId;
  }
  if (draft.headers.has(natsHeader.streamSource)) {
    draft.tags |= messageTag.sourced;
  }
}
