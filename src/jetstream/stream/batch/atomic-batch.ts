// Implements atomic batches (ADR-50). Messages are staged until the last one arrives, then
// validated in order and stored all or none. Staging is in memory only, so an uncommitted batch
// leaves no trace.

import { utf8Length } from "../../../base/text.ts";
import { withHeader, withoutHeader } from "../../../protocol/headers.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import { messageTag } from "../../store/message-store.ts";
import { MessageDraft } from "../publish/message-draft.ts";
import { natsHeader } from "../publish/nats-headers.ts";
import { needsLaterApi } from "../publish/rules/headers.ts";
import type { StreamCore } from "../stream-core.ts";
import type { BatchTotals } from "../stream-deps.ts";
import { BatchView } from "./batch-view.ts";
import { batchAck, maxBatchIdLength, OpenBatches, streamRefusal } from "./open-batches.ts";

const noBytes: Uint8Array = new Uint8Array(0);

/** The reason why a batch was abandoned, as reported in the advisory. */
type AbandonReason = "timeout" | "large" | "incomplete" | "unsupported";
type Commit = "none" | "withMessage" | "endOfBatch" | "invalid";

export interface StagedMessage {
  readonly subject: string;
  /** The header block, then the body. */
  readonly bytes: Uint8Array;
  readonly headerLength: number;
}

export interface StagedBatch {
  readonly id: string;
  readonly staged: readonly StagedMessage[];
}

interface AtomicBatch extends StagedBatch {
  readonly staged: StagedMessage[];
  stagedBytes: number;
  /** A change of leader loses it. */
  rollupSender?: MessageDraft["rollupSender"];
  /** The batch sequence of the last message received. */
  last: number;
}

export class AtomicBatches {
  readonly #core: StreamCore;
  readonly #batches: OpenBatches<AtomicBatch>;
  /** At most settings.maxBufferedBytes. */
  #stagedBytes = 0;

  constructor(core: StreamCore, totals: BatchTotals) {
    this.#core = core;
    this.#batches = new OpenBatches(core, totals, "atomic", (id) => this.#abandon(id, "timeout"));
  }

  take(draft: MessageDraft): void {
    const id = draft.headers.text(natsHeader.batchId);
    const refusal =
      streamRefusal(draft, this.#core.config) ??
      this.#refusalOf(draft, id) ??
      this.#join(draft, id);
    if (refusal !== null) {
      this.#core.publishing.replyError(draft, refusal);
    }
  }

  /** Abandons all open batches without replies or advisories. */
  stop(): void {
    this.#batches.clear();
    this.#stagedBytes = 0;
  }

  /** The open batches that fit into `maxBytes` together. */
  unfinished(maxBytes: number): readonly StagedBatch[] {
    let left = maxBytes;
    return [...this.#batches.byId.values()].filter(({ stagedBytes }) => {
      const fits = stagedBytes <= left;
      left -= fits ? stagedBytes : 0;
      return fits;
    });
  }

  /** Continues a batch that the former leader had admitted. */
  adopt({ id, staged }: StagedBatch): void {
    const stagedBytes = staged.reduce((sum, { bytes }) => sum + bytes.length, 0);
    this.#remove(id);
    this.#batches.add(id, { id, staged: [...staged], stagedBytes, last: staged.length });
    this.#batches.extend(id);
    this.#stagedBytes += stagedBytes;
  }

  /** Runs the checks that do not depend on the state of the batch. */
  #refusalOf(draft: MessageDraft, id: string): ApiError | null {
    if (!this.#core.config.allowAtomic) {
      return apiErrors.atomicPublishDisabled;
    }
    if (utf8Length(id) > maxBatchIdLength) {
      return apiErrors.atomicPublishInvalidBatchId;
    }
    return sequenceOf(draft) === null ? apiErrors.atomicPublishMissingSeq : null;
  }

  #join(draft: MessageDraft, id: string): ApiError | null {
    const sequence = sequenceOf(draft) ?? 0;
    const commit = commitOf(draft);
    const size = commit === "endOfBatch" ? sequence - 1 : sequence;
    const { maxMessages } = this.#core.settings.batches;
    const batch = this.#batches.byId.get(id) ?? this.#begin(id, sequence);
    if (batch === null) {
      return sequence === 1
        ? apiErrors.atomicPublishTooManyInflight
        : size > maxMessages
          ? apiErrors.atomicPublishTooLargeBatch(maxMessages)
          : apiErrors.atomicPublishIncompleteBatch;
    }
    if (commit === "invalid") {
      this.#remove(id);
      return apiErrors.atomicPublishInvalidBatchCommit;
    }
    if (needsLaterApi(draft.headers)) {
      this.#abandon(id, "unsupported");
      return apiErrors.requiredApiLevel;
    }
    batch.last++;
    if (batch.last !== sequence || (sequence === 1 && commit === "endOfBatch")) {
      this.#abandon(id, "incomplete");
      return apiErrors.atomicPublishIncompleteBatch;
    }
    if (size > maxMessages) {
      this.#abandon(id, "large");
      return apiErrors.atomicPublishTooLargeBatch(maxMessages);
    }
    if (commit !== "endOfBatch" && !this.#stage(batch, draft)) {
      this.#abandon(id, "large");
      return apiErrors.streamTooManyRequests;
    }
    if (commit === "none") {
      this.#batches.extend(id);
      this.#core.publishing.reply(draft, noBytes);
      return null;
    }
    this.#remove(id);
    return this.#commit(batch, draft, commit === "endOfBatch");
  }

  /** Opens a batch. Returns null if this is not its first message or too many batches are open. */
  #begin(id: string, sequence: number): AtomicBatch | null {
    return sequence === 1 && this.#batches.hasCapacity
      ? this.#batches.add(id, { id, staged: [], stagedBytes: 0, last: 0 })
      : null;
  }

  /** Returns false if the staged messages would exceed the buffering limit. */
  #stage(batch: AtomicBatch, draft: MessageDraft): boolean {
    const headers = draft.headers.has(natsHeader.requiredApiLevel)
      ? withoutHeader(draft.headerBlock, "Nats-Required-Api-Level")
      : draft.headerBlock;
    const length = headers.length + draft.bodyLength;
    if (this.#stagedBytes + length > this.#core.settings.maxBufferedBytes) {
      return false;
    }
    const bytes = new Uint8Array(length);
    bytes.set(headers, 0);
    bytes.set(draft.body, headers.length);
    batch.staged.push({ subject: draft.subject, bytes, headerLength: headers.length });
    batch.rollupSender ??= draft.rollupSender;
    batch.stagedBytes += length;
    this.#stagedBytes += length;
    return true;
  }

  #commit(batch: AtomicBatch, last: MessageDraft, isEndOfBatch: boolean): ApiError | null {
    const core = this.#core;
    const { retentionPauses } = core.publishing;
    if (retentionPauses.hasKept) {
      retentionPauses.makeSpaceFor(batch.staged.map(draftOf));
    }
    const view = new BatchView(core.view, core.config.storage);
    for (const [index, staged] of batch.staged.entries()) {
      const draft = draftOf(staged);
      draft.rollupSender = batch.rollupSender ?? null;
      if (isEndOfBatch && index === batch.staged.length - 1) {
        // Mark the last stored message, so that readers of the stream can see where the batch ends.
        draft.setHeaders(withHeader(draft.headerBlock, "Nats-Batch-Commit", "1"));
      }
      const refusal = this.#validate(draft, view);
      if (refusal !== null) {
        return refusal;
      }
      view.add(draft);
    }
    const { drafts } = view;
    // The batch must end with a stored message, or recovery would truncate it as unfinished.
    for (const draft of drafts.filter(({ isUnwanted }) => !isUnwanted).slice(0, -1)) {
      draft.tags |= messageTag.batchContinues;
    }
    core.publishing.commitBatch(drafts);
    core.publishing.reply(
      last,
      batchAck(core, batch.id, drafts.at(-1)?.sequence ?? 0, drafts.length),
    );
    return null;
  }

  /** Runs the admission rules and the additional rules for a message in a batch. */
  #validate(draft: MessageDraft, view: BatchView): ApiError | null {
    const { headers } = draft;
    if (headers.hasValue(natsHeader.expectedLastMessageId)) {
      return apiErrors.atomicPublishUnsupportedHeaderBatch("Nats-Expected-Last-Msg-Id");
    }
    const admission = this.#core.publishing.admission.admit(draft, view);
    if (admission.duplicateOf > 0 || (draft.hasId && view.hasMessageId(draft.id.text))) {
      return apiErrors.atomicPublishContainsDuplicateMessage;
    }
    const isRightSequence = admission.error === null;
    const isWrongSequence =
      admission.error?.errCode === apiErrors.streamWrongLastSequence(0).errCode;
    if ((isRightSequence || isWrongSequence) && expectsOfBatch(draft, view, isRightSequence)) {
      return apiErrors.streamWrongLastSequenceConstant;
    }
    return admission.error ?? rollupRefusal(draft, view);
  }

  #abandon(id: string, reason: AbandonReason): void {
    this.#remove(id);
    this.#core.events.onBatchAbandoned(id, reason);
  }

  #remove(id: string): void {
    this.#stagedBytes -= this.#batches.byId.get(id)?.stagedBytes ?? 0;
    this.#batches.remove(id);
  }
}

/**
 * Whether the message has an expected sequence that depends on earlier messages of the same batch,
 * which is not allowed.
 */
function expectsOfBatch(draft: MessageDraft, view: BatchView, isRight: boolean): boolean {
  const { headers } = draft;
  if (headers.hasValue(natsHeader.expectedLastSubjectSequence)) {
    const named = headers.text(natsHeader.expectedLastSubjectSequenceSubject);
    if (view.hasSubject(named === "" ? draft.subject : named)) {
      return true;
    }
  }
  // Only the first message may expect a stream sequence. A wrong expectation keeps its own error,
  // which includes the sequence.
  return isRight && view.drafts.length > 0 && headers.hasValue(natsHeader.expectedLastSequence);
}

function rollupRefusal(draft: MessageDraft, view: BatchView): ApiError | null {
  if (draft.rollup === "sub" && view.hasSubject(draft.subject)) {
    return apiErrors.streamRollupFailed("batch rollup sub invalid");
  }
  return draft.rollup === "all" && view.drafts.length > 0
    ? apiErrors.streamRollupFailed("batch rollup all invalid")
    : null;
}

function draftOf({ subject, bytes, headerLength }: StagedMessage): MessageDraft {
  const draft = new MessageDraft();
  draft.subject = subject;
  draft.setHeaders(bytes, 0, headerLength);
  draft.setBody(bytes, headerLength, bytes.length - headerLength);
  return draft;
}

/** Returns null if Nats-Batch-Sequence is missing or not a number. */
function sequenceOf(draft: MessageDraft): number | null {
  const sequence = draft.headers.number(natsHeader.batchSequence);
  return sequence === null || sequence < 0 ? null : sequence;
}

function commitOf(draft: MessageDraft): Commit {
  if (!draft.headers.has(natsHeader.batchCommit)) {
    return "none";
  }
  const text = draft.headers.text(natsHeader.batchCommit);
  return text === "1" ? "withMessage" : text === "eob" ? "endOfBatch" : "invalid";
}
