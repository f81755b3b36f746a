// Implements fast batches (ADR-50). The publisher sends messages without waiting and receives
// periodic flow acknowledgements. It chooses whether a gap ends the batch or is only reported. Each
// message is stored individually, without staging.

import { textAt, utf8Bytes, utf8Length } from "../../../base/text.ts";
import { withoutHeader } from "../../../protocol/headers.ts";
import { type ApiError, apiErrors } from "../../api-error.ts";
import {
  type FastBatchPublish,
  isFastBatchReply,
  parseFastBatchReply,
} from "../publish/fast-batch-reply.ts";
import { MessageDraft } from "../publish/message-draft.ts";
import { natsHeader } from "../publish/nats-headers.ts";
import { needsLaterApi } from "../publish/rules/headers.ts";
import type { StreamCore } from "../stream-core.ts";
import type { BatchTotals } from "../stream-deps.ts";
import {
  batchAck,
  flowAck,
  flowError,
  flowGap,
  maxBatchIdLength,
  OpenBatches,
  streamRefusal,
} from "./open-batches.ts";

/**
 * The largest interval between flow acknowledgements, in messages. It is divided among the open
 * fast batches of a stream.
 */
const flowShared = 500;

export interface FastBatchState {
  readonly id: string;
  readonly allowsGaps: boolean;
  readonly maxFlow: number;
  flow: number;
  /** The highest batch sequence received. */
  last: number;
  /** The stream sequence of the last stored message. */
  storedSequence: number;
  /** The batch sequence last acknowledged to the publisher. */
  ackedSequence: number;
}

interface FastBatch extends FastBatchState {
  /** On a follower, the reply subject to acknowledge to if this server becomes the leader. */
  publisher: string | null;
}

export class FastBatches {
  readonly #core: StreamCore;
  readonly #batches: OpenBatches<FastBatch>;

  constructor(core: StreamCore, totals: BatchTotals) {
    this.#core = core;
    this.#batches = new OpenBatches(core, totals, "fast", (id) => this.#batches.remove(id));
  }

  /**
   * `reply` is the publisher's original reply subject. The draft has the one that a service import
   * may have replaced it with.
   */
  take(draft: MessageDraft, reply: string): void {
    const refusal = streamRefusal(draft, this.#core.config) ?? this.#join(draft, reply);
    if (refusal !== null) {
      this.#core.publishing.replyError(draft, refusal);
    }
  }

  /** On a follower, tracks an applied message that may belong to a fast batch. */
  followed(draft: MessageDraft): void {
    const { replyBytes, replyStart, replyLength } = draft;
    const reply = textAt(replyBytes, replyStart, replyLength);
    const publish = isFastBatchReply(reply) ? parseFastBatchReply(reply) : null;
    if (publish === null) {
      return;
    }
    // The limits on open batches are not checked here, because the leader has already enforced
    // them.
    const batch = this.#batches.byId.get(publish.id) ?? this.#open(publish);
    if (publish.sequence <= batch.last) {
      return;
    }
    batch.last = publish.sequence;
    batch.storedSequence = draft.sequence;
    batch.publisher = reply;
    if (publish.operation === "commit") {
      this.#batches.remove(batch.id);
    } else {
      this.#batches.extend(batch.id);
    }
  }

  /**
   * Called when this server becomes the leader. Tells the publisher of each open batch how far it
   * is stored.
   */
  start(): void {
    for (const batch of this.#batches.byId.values()) {
      if (batch.publisher !== null) {
        const draft = new MessageDraft();
        draft.setReply(utf8Bytes(batch.publisher));
        batch.publisher = null;
        batch.ackedSequence = batch.last;
        this.#core.publishing.reply(draft, flowAck(batch.ackedSequence, batch.flow));
      }
    }
  }

  stop(): void {
    this.#batches.clear();
  }

  unfinished(): readonly FastBatchState[] {
    return [...this.#batches.byId.values()];
  }

  /**
   * Continues a batch exactly where the former leader left it. The log does not show duplicates and
   * rejected messages.
   */
  adopt(state: FastBatchState): void {
    this.#batches.remove(state.id);
    this.#batches.add(state.id, { ...state, publisher: null });
    this.#batches.extend(state.id);
  }

  #join(draft: MessageDraft, reply: string): ApiError | null {
    if (!this.#core.config.allowBatched) {
      return apiErrors.batchPublishDisabled;
    }
    const publish = parseFastBatchReply(reply);
    if (publish === null) {
      return apiErrors.batchPublishInvalidPattern;
    }
    const { id, sequence, operation } = publish;
    if (utf8Length(id) > maxBatchIdLength) {
      return apiErrors.batchPublishInvalidBatchId;
    }
    const known = this.#batches.byId.get(id);
    if (known === undefined && sequence !== 1) {
      return apiErrors.batchPublishUnknownBatchId;
    }
    if (known === undefined && !this.#batches.hasCapacity) {
      return apiErrors.batchPublishTooManyInflight;
    }
    if (needsLaterApi(draft.headers)) {
      this.#batches.remove(id);
      return apiErrors.requiredApiLevel;
    }
    if (draft.headers.has(natsHeader.requiredApiLevel)) {
      draft.setHeaders(withoutHeader(draft.headerBlock, "Nats-Required-Api-Level"));
    }
    const batch = known ?? this.#open(publish);
    this.#batches.extend(id);
    if (operation === "ping") {
      this.#ping(draft, publish, batch);
    } else {
      this.#append(draft, publish, batch);
    }
    return null;
  }

  #open(publish: FastBatchPublish): FastBatch {
    const isAlone = this.#batches.byId.size === 0;
    return this.#batches.add(publish.id, {
      id: publish.id,
      allowsGaps: publish.allowsGaps,
      maxFlow: publish.flow,
      // The only open batch starts at the requested flow. Otherwise it starts at 1 and ramps up.
      flow: isAlone ? Math.min(flowShared, publish.flow) : 1,
      last: 0,
      storedSequence: 0,
      ackedSequence: 0,
      publisher: null,
    });
  }

  #ping(draft: MessageDraft, publish: FastBatchPublish, batch: FastBatch): void {
    if (publish.sequence > batch.last) {
      this.#core.publishing.reply(draft, flowGap(batch.last + 1, publish.sequence + 1));
      if (!batch.allowsGaps) {
        this.#end(draft, batch);
        return;
      }
      batch.last = publish.sequence;
      if (this.#sendFlowAck(draft, batch)) {
        return;
      }
    }
    this.#core.publishing.reply(draft, flowAck(batch.ackedSequence, batch.flow));
  }

  #append(draft: MessageDraft, publish: FastBatchPublish, batch: FastBatch): void {
    const { sequence, operation } = publish;
    const expected = batch.last + 1;
    if (sequence !== expected) {
      this.#core.publishing.reply(draft, flowGap(expected, sequence));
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
      this.#core.publishing.reply(draft, flowAck(0, batch.flow));
    }
    this.#store(draft, batch, ends);
  }

  #store(draft: MessageDraft, batch: FastBatch, ends: boolean): void {
    const core = this.#core;
    const { error, duplicateOf } = core.publishing.admitNext(draft);
    if (error !== null || duplicateOf > 0) {
      this.#refused(draft, batch, ends, error, duplicateOf);
      return;
    }
    core.publishing.commit(draft);
    batch.storedSequence = draft.sequence;
    if (ends) {
      this.#end(draft, batch);
    } else {
      this.#sendFlowAck(draft, batch);
    }
  }

  /**
   * Handles a message that was not stored. If `error` is null, it is a duplicate of sequence
   * `duplicateOf`.
   */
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
      this.#batches.remove(batch.id);
      // A batch that fails on its first message gets the same reply as an ordinary publish.
      if (error === null) {
        this.#acknowledge(draft, batch, duplicateOf, true);
      } else {
        this.#core.publishing.replyError(draft, error);
      }
      return;
    }
    if (error !== null) {
      this.#core.publishing.reply(draft, flowError(batch.last, error));
      if (batch.allowsGaps && !ends) {
        return;
      }
      batch.last--;
    }
    this.#end(draft, batch);
  }

  /** Closes the batch and sends its final acknowledgement. */
  #end(draft: MessageDraft, batch: FastBatch): void {
    this.#batches.remove(batch.id);
    this.#acknowledge(draft, batch, batch.storedSequence, false);
  }

  #acknowledge(
    draft: MessageDraft,
    batch: FastBatch,
    sequence: number,
    isDuplicate: boolean,
  ): void {
    const { id } = batch;
    this.#core.publishing.reply(draft, batchAck(this.#core, id, sequence, batch.last, isDuplicate));
  }

  /**
   * Sends a flow acknowledgement if one is due, with the adjusted interval until the next. Returns
   * whether it sent one.
   */
  #sendFlowAck(draft: MessageDraft, batch: FastBatch): boolean {
    if (batch.last < batch.ackedSequence + batch.flow) {
      return false;
    }
    batch.ackedSequence += Math.floor((batch.last - batch.ackedSequence) / batch.flow) * batch.flow;
    const share = Math.max(1, Math.floor(flowShared / this.#batches.byId.size));
    const max = Math.min(share, batch.maxFlow);
    if (batch.flow < max) {
      batch.flow = Math.min(batch.flow * 2, max);
    } else if (batch.flow > max) {
      batch.flow = Math.max(Math.floor(batch.flow / 2), max);
    }
    this.#core.publishing.reply(draft, flowAck(batch.ackedSequence, batch.flow));
    return true;
  }
}
