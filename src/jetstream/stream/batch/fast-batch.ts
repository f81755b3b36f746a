// Implements fast batches (ADR-50). The publisher sends messages without waiting and receives periodic flow acknowledgements. It
// chooses whether a gap ends the batch or is only reported. Each message is stored individually, without staging.

import { byteTextAt, readableText } from "../../../base/byte-text.ts";
import { withoutHeader } from "../../../protocol/headers.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import { MessageDraft } from "../publish/message-draft.ts";
import { natsHeader } from "../publish/nats-headers.ts";
import type { StreamCore } from "../stream-features.ts";
import { batchAck, flowAck, flowError, flowGap } from "./batch-answers.ts";
import { BatchDeadlines } from "./batch-deadlines.ts";
import { type BatchTotals, exceedsSize, lacksApiLevel } from "./batch-limits.ts";
import {
  type FastBatchPublish,
  isFastBatchReply,
  parseFastBatchReply,
} from "./fast-batch-reply.ts";

const longestId = 64;
/** The largest interval between flow acknowledgements, in messages. It is divided among the open fast batches of a stream. */
const flowShared = 500;

interface FastBatch {
  readonly id: string;
  readonly allowsGaps: boolean;
  readonly largestFlow: number;
  flow: number;
  /** The highest batch sequence received. */
  last: number;
  /** The stream sequence of the last stored message. */
  storedSequence: number;
  /** The batch sequence last acknowledged to the publisher. */
  ackedSequence: number;
  /** On a follower, the reply subject to acknowledge to if this server becomes the leader. */
  publisher: Uint8Array | null;
}

export class FastBatches {
  readonly #core: StreamCore;
  readonly #totals: BatchTotals;
  readonly #deadlines: BatchDeadlines;
  /** At most settings.fastBatches.maxInflightPerStream. */
  readonly #batches: Map<string, FastBatch> = new Map();

  constructor(core: StreamCore, totals: BatchTotals) {
    this.#core = core;
    this.#totals = totals;
    this.#deadlines = new BatchDeadlines(core.clock, core.timers, (id) => this.#remove(id));
  }

  get size(): number {
    return this.#batches.size;
  }

  /** `reply` is the publisher's original reply subject. The draft has the one that a service import may have replaced it with. */
  take(draft: MessageDraft, reply: string): void {
    const publish = parseFastBatchReply(reply);
    const refusal = this.#refusalOf(draft, publish);
    const batch = refusal !== null || publish === null ? null : this.#batchOf(publish);
    if (batch === null || publish === null) {
      const unknown =
        publish?.sequence === 1
          ? apiErrors.batchPublishTooManyInflight
          : apiErrors.batchPublishUnknownBatchId;
      this.#core.replyError(draft, refusal ?? unknown);
      return;
    }
    if (!this.#takeApiLevel(draft, batch)) {
      return;
    }
    this.#deadlines.extend(batch.id, this.#core.settings.batches.timeoutMillis);
    if (publish.operation === "ping") {
      this.#ping(draft, publish, batch);
    } else {
      this.#append(draft, publish, batch);
    }
  }

  /** On a follower, tracks an applied message that may belong to a fast batch. */
  followed(draft: MessageDraft): void {
    const { replyBytes, replyStart, replyLength } = draft;
    const reply = byteTextAt(replyBytes, replyStart, replyLength);
    const publish = isFastBatchReply(reply) ? parseFastBatchReply(reply) : null;
    if (publish === null) {
      return;
    }
    // The limits on open batches are not checked here, because the leader has already enforced them.
    const batch = this.#batches.get(publish.id) ?? this.#open(publish);
    if (publish.sequence <= batch.last) {
      return;
    }
    batch.last = publish.sequence;
    batch.storedSequence = draft.sequence;
    batch.publisher = replyBytes.slice(replyStart, replyStart + replyLength);
    if (publish.operation === "commit") {
      this.#remove(batch.id);
    } else {
      this.#deadlines.extend(batch.id, this.#core.settings.batches.timeoutMillis);
    }
  }

  /** Called when this server becomes the leader. Tells the publisher of each open batch how far it is stored. */
  start(): void {
    for (const batch of this.#batches.values()) {
      if (batch.publisher !== null) {
        const draft = new MessageDraft();
        draft.setReply(batch.publisher);
        batch.publisher = null;
        batch.ackedSequence = batch.last;
        this.#core.reply(draft, flowAck(batch.ackedSequence, batch.flow));
      }
    }
  }

  stop(): void {
    for (const id of [...this.#batches.keys()]) {
      this.#remove(id);
    }
    this.#deadlines.clear();
  }

  #refusalOf(draft: MessageDraft, publish: FastBatchPublish | null): ApiError | null {
    const { config } = this.#core;
    if (config.sealed) {
      return apiErrors.streamSealed;
    }
    if (exceedsSize(draft, config)) {
      return apiErrors.streamMessageExceedsMaximum;
    }
    if (!config.allowBatched) {
      return apiErrors.batchPublishDisabled;
    }
    if (publish === null) {
      return apiErrors.batchPublishInvalidPattern;
    }
    return publish.id.length > longestId ? apiErrors.batchPublishInvalidBatchId : null;
  }

  /** Returns the open batch or opens a new one. Returns null if this is not its first message or too many batches are open. */
  #batchOf(publish: FastBatchPublish): FastBatch | null {
    const known = this.#batches.get(publish.id);
    if (known !== undefined) {
      return known;
    }
    const { fastBatches } = this.#core.settings;
    if (
      publish.sequence !== 1 ||
      this.#batches.size >= fastBatches.maxInflightPerStream ||
      this.#totals.fast >= fastBatches.maxInflightTotal
    ) {
      return null;
    }
    return this.#open(publish);
  }

  #open(publish: FastBatchPublish): FastBatch {
    const isAlone = this.#batches.size === 0;
    const batch: FastBatch = {
      id: publish.id,
      allowsGaps: publish.allowsGaps,
      largestFlow: publish.flow,
      // The only open batch starts at the requested flow. Otherwise it starts at 1 and ramps up.
      flow: isAlone ? Math.min(flowShared, publish.flow) : 1,
      last: 0,
      storedSequence: 0,
      ackedSequence: 0,
      publisher: null,
    };
    this.#batches.set(batch.id, batch);
    this.#totals.fast++;
    return batch;
  }

  /** Checks and removes Nats-Required-Api-Level. Returns false, after sending an error, if the level is not supported. */
  #takeApiLevel(draft: MessageDraft, batch: FastBatch): boolean {
    if (!draft.headers.has(natsHeader.requiredApiLevel)) {
      return true;
    }
    if (lacksApiLevel(draft)) {
      this.#remove(batch.id);
      this.#core.replyError(draft, apiErrors.requiredApiLevel);
      return false;
    }
    draft.setHeaders(withoutHeader(draft.headerBlock, "Nats-Required-Api-Level"));
    return true;
  }

  #ping(draft: MessageDraft, publish: FastBatchPublish, batch: FastBatch): void {
    if (publish.sequence > batch.last) {
      this.#core.reply(draft, flowGap(batch.last + 1, publish.sequence + 1));
      if (!batch.allowsGaps) {
        this.#end(draft, batch);
        return;
      }
      batch.last = publish.sequence;
      if (this.#sendFlowAck(draft, batch)) {
        return;
      }
    }
    this.#core.reply(draft, flowAck(batch.ackedSequence, batch.flow));
  }

  #append(draft: MessageDraft, publish: FastBatchPublish, batch: FastBatch): void {
    const { sequence, operation } = publish;
    const expected = batch.last + 1;
    if (sequence !== expected) {
      this.#core.reply(draft, flowGap(expected, sequence));
      if (sequence < expected || !batch.allowsGaps) {
        this.#end(draft, batch);
        return;
      }
    }
    if (operation === "endOfBatch") {
      // If gaps are allowed, messages lost just before the end are included in the count.
      batch.last = sequence - 1;
      this.#end(draft, batch);
      return;
    }
    batch.last = sequence;
    const ends = operation === "commit";
    if (sequence === 1 && !ends) {
      this.#core.reply(draft, flowAck(0, batch.flow));
    }
    this.#store(draft, batch, ends);
  }

  #store(draft: MessageDraft, batch: FastBatch, ends: boolean): void {
    const core = this.#core;
    const { error, duplicateOf } = core.admit(draft, core.view);
    if (error !== null || duplicateOf > 0) {
      this.#refused(draft, batch, ends, error, duplicateOf);
      return;
    }
    core.commit(draft);
    batch.storedSequence = draft.sequence;
    if (ends) {
      this.#end(draft, batch);
    } else {
      this.#sendFlowAck(draft, batch);
    }
  }

  /** Handles a message that was not stored. If `error` is null, it is a duplicate of sequence `duplicateOf`. */
  #refused(
    draft: MessageDraft,
    batch: FastBatch,
    ends: boolean,
    error: ApiError | null,
    duplicateOf: number,
  ): void {
    if (error === null) {
      // A duplicate counts as stored.
      this.#sendFlowAck(draft, batch);
      if (!ends) {
        return;
      }
    }
    if (!batch.allowsGaps && batch.last === 1) {
      this.#remove(batch.id);
      this.#answerFirst(draft, batch, error, duplicateOf);
      return;
    }
    if (error !== null) {
      this.#core.reply(draft, flowError(batch.last, error));
      if (batch.allowsGaps && !ends) {
        return;
      }
      batch.last--;
    }
    this.#end(draft, batch);
  }

  /** A batch that fails on its first message gets the same reply as an ordinary publish. */
  #answerFirst(
    draft: MessageDraft,
    batch: FastBatch,
    error: ApiError | null,
    duplicateOf: number,
  ): void {
    if (error !== null) {
      this.#core.replyError(draft, error);
    } else {
      this.#acknowledge(draft, batch, duplicateOf, true);
    }
  }

  /** Closes the batch and sends its final acknowledgement. */
  #end(draft: MessageDraft, batch: FastBatch): void {
    this.#remove(batch.id);
    this.#acknowledge(draft, batch, batch.storedSequence, false);
  }

  #acknowledge(draft: MessageDraft, batch: FastBatch, sequence: number, isKnown: boolean): void {
    const ack = batchAck({
      stream: this.#core.name,
      domain: this.#core.settings.domain,
      sequence,
      batchId: readableText(batch.id),
      count: batch.last,
      isDuplicate: isKnown,
    });
    this.#core.reply(draft, ack);
  }

  /** Sends a flow acknowledgement if one is due, with the adjusted interval until the next. Returns whether it sent one. */
  #sendFlowAck(draft: MessageDraft, batch: FastBatch): boolean {
    if (batch.last < batch.ackedSequence + batch.flow) {
      return false;
    }
    batch.ackedSequence += Math.floor((batch.last - batch.ackedSequence) / batch.flow) * batch.flow;
    const share = Math.max(1, Math.floor(flowShared / this.#batches.size));
    const max = Math.min(share, batch.largestFlow);
    if (batch.flow < max) {
      batch.flow = Math.min(batch.flow * 2, max);
    } else if (batch.flow > max) {
      batch.flow = Math.max(Math.floor(batch.flow / 2), max);
    }
    this.#core.reply(draft, flowAck(batch.ackedSequence, batch.flow));
    return true;
  }

  #remove(id: string): void {
    if (this.#batches.delete(id)) {
      this.#deadlines.drop(id);
      this.#totals.fast--;
    }
  }
}
