// Runs the admission rules for a run of messages in order. Each rule rejects the first message, or
// returns how many leading messages it is certain to admit; the others start the next run. The
// rules change nothing but the draft. Messages from a mirror, a source or the server itself skip
// the rules that apply only to clients.

import { containedError, unexpectedErrorText } from "../../../base/input-guard.ts";
import { isTextAt } from "../../../base/text.ts";
import type { TextBytes } from "../../../base/text-bytes.ts";
import { extensionKeys } from "../../../formats/extension-keys.ts";
import type { Log } from "../../../ports/log.ts";
import { deadLetterIdPrefix } from "../../../protocol/dead-letter-marks.ts";
import type { SubjectTransform } from "../../../subjects/transform.ts";
import { type ApiError, apiErrors, unreadableNow } from "../../api-error.ts";
import { messageTag } from "../../store/message-store.ts";
import { UnreadableError } from "../../store/unreadable.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import { type SchedulingStream, scheduleRefusal } from "../schedule/schedule-rules.ts";
import type { StorageBudget, StreamEvents, StreamSettings } from "../stream-deps.ts";
import type { StreamView } from "../stream-view.ts";
import { addToCounter, incrementRefusal } from "./counter.ts";
import { IdHash, RunIds } from "./id-hash.ts";
import { type MessageDraft, maxRunMessages } from "./message-draft.ts";
import { ttlDisabledRefusal, ttlRefusal } from "./message-ttl.ts";
import { natsHeader } from "./nats-headers.ts";
import {
  expectedMessageIdRefusal,
  expectedSequenceRefusal,
  expectedStreamRefusal,
  expectedSubjectSequenceRefusal,
  lateRetainedRefusal,
  rollupRefusal,
  sourceHeaderRefusal,
} from "./rules/headers.ts";
import {
  type Admitted,
  budgetRule,
  causeOfError,
  limitsRule,
  recordSizeRule,
  sequenceRule,
  sizeRule,
} from "./rules/limits.ts";

/** The parts of the stream that the rules use. */
export interface AdmittingStream extends SchedulingStream {
  readonly budget: StorageBudget;
  readonly settings: StreamSettings;
  readonly log: Log;
  readonly events: Pick<StreamEvents, "onRejected">;
  /** Whether any consumer's filter matches this subject. */
  isWanted(subject: TextBytes): boolean;
}

// All streams share these, because a run of several messages is proposed before the next one is
// admitted.
const hash: IdHash = new IdHash();
const runIds: RunIds = new RunIds(maxRunMessages);

/** Keeps the result of `admit` in its own fields, which are valid until the next call. */
export class Admission {
  error: ApiError | null = null;
  /**
   * The sequence of the earlier message with the same ID, or 0 if the message is not a duplicate.
   */
  duplicateOf = 0;
  transform: SubjectTransform | null = null;
  readonly #stream: AdmittingStream;

  constructor(stream: AdmittingStream) {
    this.#stream = stream;
  }

  /**
   * Shortens the draft to the admitted messages, or to the first if it is rejected or a duplicate,
   * and records the rules' decisions in it. The draft must have its untransformed subject set and
   * its headers parsed.
   */
  admit(draft: MessageDraft, view: StreamView): this {
    this.error = null;
    this.duplicateOf = 0;
    draft.isUnwanted = false;
    try {
      this.#runRules(draft, view);
    } catch (error) {
      const isUnreadable = error instanceof UnreadableError;
      if (isUnreadable && draft.total > 1) {
        // The first message may not depend on the read that failed.
        draft.shorten(1);
        return this.admit(draft, view);
      }
      this.#keeps(
        draft,
        isUnreadable ? apiErrors.streamStoreFailed(unreadableNow) : this.contain(error),
      );
    }
    return this;
  }

  /**
   * Logs an unexpected exception from reading or validating a publish, and returns the error for
   * the publisher.
   */
  contain(error: unknown): ApiError {
    const { log, config } = this.#stream;
    log.error(`JetStream publish to stream '${config.name}': ${containedError(error)}`);
    return apiErrors.streamStoreFailed(unexpectedErrorText);
  }

  #runRules(draft: MessageDraft, view: StreamView): boolean {
    const { config, budget } = this.#stream;
    return (
      this.#keeps(draft, this.#transformRule(draft)) &&
      this.#keeps(draft, config.sealed ? apiErrors.streamSealed : draft.total) &&
      this.#keeps(draft, sizeRule(draft, config)) &&
      this.#keeps(draft, this.#headerRule(draft, view)) &&
      this.#keeps(draft, this.#rewritingRule(draft, view)) &&
      this.#keeps(draft, sequenceRule(draft, view)) &&
      this.#keeps(draft, this.#interestRule(draft)) &&
      this.#keeps(draft, storageHeaderRule(draft, config)) &&
      this.#keeps(draft, budgetRule(draft, config, view, budget)) &&
      this.#keeps(draft, recordSizeRule(draft, config)) &&
      this.#keeps(draft, limitsRule(draft, config, view))
    );
  }

  /** Takes the result of a rule. Returns whether the next rule must run. */
  #keeps(draft: MessageDraft, admitted: Admitted): boolean {
    if (typeof admitted !== "number") {
      this.error = admitted;
      this.#stream.events.onRejected?.(causeOfError.get(admitted) ?? null);
      draft.shorten(1);
      return false;
    }
    if (admitted < draft.total) {
      draft.shorten(admitted);
    }
    return admitted > 0;
  }

  /** A transform may map the same subject differently each time. */
  #transformRule(draft: MessageDraft): Admitted {
    if (this.transform === null) {
      return draft.total;
    }
    draft.subject = this.transform.apply(draft.subject) ?? draft.subject;
    return 1;
  }

  #headerRule(draft: MessageDraft, view: StreamView): Admitted {
    const { config } = this.#stream;
    if (draft.headers.isEmpty || draft.headers.hasOnly(natsHeader.messageId)) {
      return this.#duplicateRule(draft, view);
    }
    // Duplicates are checked before expected sequences, so that a retried publish is reported as a
    // duplicate and not as a conflict.
    const admitted =
      incrementRefusal(draft, config) ??
      expectedStreamRefusal(draft, config.name) ??
      ttlDisabledRefusal(draft, config) ??
      this.#duplicateRule(draft, view);
    if (admitted !== 1) {
      return admitted;
    }
    return (
      expectedSubjectSequenceRefusal(draft, view) ??
      expectedSequenceRefusal(draft, view) ??
      scheduleRefusal(draft, view, this.#stream) ??
      sourceHeaderRefusal(draft) ??
      expectedMessageIdRefusal(draft, view) ??
      lateRetainedRefusal(draft, view, this.#stream) ??
      rollupRefusal(draft, config) ??
      1
    );
  }

  /**
   * Admits the messages before the first one whose ID is in the duplicate window or earlier in the
   * run.
   */
  #duplicateRule(draft: MessageDraft, view: StreamView): Admitted {
    if (!draft.hasId || this.#stream.config.mirror !== null) {
      return draft.total;
    }
    draft.hashId(0, hash);
    this.duplicateOf = view.sequenceOfId(hash);
    if (this.duplicateOf > 0 || draft.total === 1) {
      return this.duplicateOf > 0 ? 0 : 1;
    }
    runIds.clear();
    runIds.add(hash);
    let count = 1;
    for (; count < draft.total; count++) {
      draft.hashId(count, hash);
      if (view.sequenceOfId(hash) > 0 || !runIds.add(hash)) {
        break;
      }
    }
    draft.idHashes = runIds;
    return count;
  }

  /**
   * Counters and schedules depend on the previous message of a subject. They can enlarge a message,
   * so its size is checked again.
   */
  #rewritingRule(draft: MessageDraft, view: StreamView): Admitted {
    const { config, store, settings } = this.#stream;
    if (!config.allowCounter && !config.allowSchedules) {
      return draft.total;
    }
    draft.shorten(1);
    const broken = config.allowCounter
      ? addToCounter(draft, view, store, settings.maxPayload)
      : null;
    return broken ?? sizeRule(draft, config);
  }

  /**
   * A message that no consumer wants only takes a sequence, so the remaining rules do not apply to
   * it. It is rejected instead if its sender would delete it in return, and so keeps it for now.
   */
  #interestRule(draft: MessageDraft): Admitted {
    const { retention, metadata } = this.#stream.config;
    // An interest stream of a definitions file has limits retention at first.
    if (
      retention === "interest" ||
      (draft.needsConsumer && metadata?.[extensionKeys.definitions.pendingRetention])
    ) {
      for (const group = draft.groups(); group.next();) {
        if (!this.#stream.isWanted(group.subject)) {
          if (group.first === 0 && isDeletedBySender(draft)) {
            return apiErrors.streamStoreFailed(
              `interest stream ${this.#stream.config.name} has no consumer for subject ${draft.subject}`,
            );
          }
          draft.isUnwanted = group.first === 0;
          return group.first;
        }
      }
    }
    return draft.total;
  }
}

/**
 * Whether the first message is a new or resent dead letter, or one that its origin must keep for a
 * consumer.
 */
function isDeletedBySender(draft: MessageDraft): boolean {
  const { id, isFromOrigin, needsConsumer } = draft;
  const { length } = deadLetterIdPrefix;
  return isFromOrigin
    ? needsConsumer
    : id.length > length && isTextAt(deadLetterIdPrefix, id.bytes, id.start, length);
}

/**
 * Reads the headers that only matter to a message that is stored: its TTL, and those that recovery
 * finds by a tag.
 */
function storageHeaderRule(draft: MessageDraft, config: StreamConfig): Admitted {
  if (draft.headers.isEmpty) {
    return draft.total;
  }
  if (draft.hasId) {
    draft.tags |= messageTag.messageId;
  }
  if (draft.headers.has(natsHeader.streamSource)) {
    draft.tags |= messageTag.sourced;
  }
  return ttlRefusal(draft, config) ?? draft.total;
}
