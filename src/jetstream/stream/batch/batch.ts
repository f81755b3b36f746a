// Dispatches publishes to the two kinds of batch (ADR-50). An atomic batch is identified by its
// headers and a fast batch by its reply subject.

import { textAt } from "../../../base/text.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import { isFastBatchReply } from "../publish/fast-batch-reply.ts";
import type { MessageDraft } from "../publish/message-draft.ts";
import { natsHeader } from "../publish/nats-headers.ts";
import type { StreamCore } from "../stream-core.ts";
import type { BatchTotals } from "../stream-deps.ts";
import type { StreamEntry } from "../stream-entry.ts";
import { AtomicBatches, type StagedBatch } from "./atomic-batch.ts";
import { FastBatches, type FastBatchState } from "./fast-batch.ts";

export interface UnfinishedBatches {
  readonly atomic: readonly StagedBatch[];
  readonly fast: readonly FastBatchState[];
}

export class Batches {
  readonly #core: StreamCore;
  readonly #totals: BatchTotals;
  /** Each is created on first use. */
  #atomic: AtomicBatches | null = null;
  #fast: FastBatches | null = null;

  constructor(core: StreamCore, totals: BatchTotals) {
    this.#core = core;
    this.#totals = totals;
  }

  /**
   * Returns true if the message belongs to a batch, which then replies to it, or false if it is an
   * ordinary message.
   */
  take(draft: MessageDraft): boolean {
    const reply = draft.hasReply ? publisherReply(draft) : "";
    if (isFastBatchReply(reply)) {
      this.#fast ??= new FastBatches(this.#core, this.#totals);
      this.#fast.take(draft, reply);
      return true;
    }
    if (draft.headers.hasValue(natsHeader.batchId)) {
      this.#atomic ??= new AtomicBatches(this.#core, this.#totals);
      this.#atomic.take(draft);
      return true;
    }
    return false;
  }

  /**
   * Followers only track fast batches. An atomic batch enters the log only when complete, and an
   * incomplete one must be restarted after a crash.
   */
  followed(entry: StreamEntry): void {
    if (entry.kind === "append" && entry.hasReply) {
      this.#fast ??= new FastBatches(this.#core, this.#totals);
      this.#fast.followed(entry);
    }
  }

  /** `maxBytes` limits the staged messages of the atomic batches. */
  unfinished(maxBytes: number): UnfinishedBatches {
    return {
      atomic: this.#atomic?.unfinished(maxBytes) ?? [],
      fast: this.#fast?.unfinished() ?? [],
    };
  }

  adopt({ atomic, fast }: UnfinishedBatches): void {
    this.#atomic ??= new AtomicBatches(this.#core, this.#totals);
    this.#fast ??= new FastBatches(this.#core, this.#totals);
    for (const batch of atomic) {
      this.#atomic.adopt(batch);
    }
    for (const batch of fast) {
      this.#fast.adopt(batch);
    }
  }

  start(): void {
    this.#fast?.start();
  }

  /** Abandons the open batches. Their publishers receive an error on their next message. */
  stop(): void {
    this.#atomic?.stop();
    this.#fast?.stop();
  }

  configured(former: StreamConfig, current: StreamConfig): void {
    if (former.allowAtomic && !current.allowAtomic) {
      this.#atomic?.stop();
    }
    if (former.allowBatched && !current.allowBatched) {
      this.#fast?.stop();
    }
  }
}

function publisherReply(draft: MessageDraft): string {
  return draft.publisherReply === ""
    ? textAt(draft.replyBytes, draft.replyStart, draft.replyLength)
    : draft.publisherReply;
}
