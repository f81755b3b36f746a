// Stops a large stream from growing before it exhausts the server's memory budget, which would make
// all streams reject messages.

import type { MemoryBudget } from "../../../base/memory-budget.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import type { DuplicateWindow } from "./duplicate-window.ts";
import type { MessageDraft } from "./message-draft.ts";
import { natsHeader } from "./nats-headers.ts";

/**
 * A stream whose messages replace older ones varies in size. The smaller of these fractions does
 * not count as growth.
 */
const toleratedShare = { ofReserve: 1 / 8, ofSize: 1 / 64 } as const;

export interface GrowingStream {
  readonly config: Pick<StreamConfig, "maxMessagesPerSubject" | "subjectTransform">;
  readonly settings: { readonly memory: MemoryBudget };
  readonly store: MessageStore;
  readonly ids: { readonly duplicates: DuplicateWindow };
}

export class GrowthLimit {
  readonly #stream: GrowingStream;
  /**
   * The size of the stream's indexes and duplicate window. It is costly to compute, so it is as old
   * as the budget's measurement.
   */
  #indexBytes = 0;
  #measurement = -1;
  #maxBytes = Number.POSITIVE_INFINITY;

  constructor(stream: GrowingStream) {
    this.#stream = stream;
  }

  /**
   * Without write caching, a replicated stream has its messages in files, even with memory storage.
   */
  get #isInMemory(): boolean {
    return this.#stream.store.checkpoints === undefined;
  }

  /**
   * Whether the stream has grown since the free memory fell below what it must leave for others.
   */
  get isExceeded(): boolean {
    const { memory } = this.#stream.settings;
    if (!memory.isTight) {
      this.#maxBytes = Number.POSITIVE_INFINITY;
      return false;
    }
    const { store, ids } = this.#stream;
    const messageBytes = this.#isInMemory ? store.state.bytes : 0;
    if (this.#measurement !== memory.measurements) {
      this.#measurement = memory.measurements;
      this.#indexBytes = store.memoryBytes + ids.duplicates.memoryBytes;
      const bytes = this.#indexBytes + messageBytes;
      const reserve = memory.reserveBeside(bytes, messageBytes);
      const tolerated = Math.min(reserve * toleratedShare.ofReserve, bytes * toleratedShare.ofSize);
      this.#maxBytes =
        memory.freeBytes >= reserve
          ? Number.POSITIVE_INFINITY
          : Math.min(this.#maxBytes, bytes + tolerated);
    }
    return this.#indexBytes + messageBytes > this.#maxBytes;
  }

  /**
   * Whether the first message replaces one whose body takes as much memory. A full bucket must
   * still take updates, deletes and purges.
   */
  isExempt(draft: MessageDraft): boolean {
    const { config, store } = this.#stream;
    const messages = store.index.messagesOf(draft.subjectBytes);
    const replaces =
      messages === config.maxMessagesPerSubject || draft.headers.hasValue(natsHeader.rollup);
    if (messages === 0 || !replaces || draft.hasId || config.subjectTransform !== null) {
      return false;
    }
    const oldest = new MessageView();
    return (
      !this.#isInMemory ||
      (store.describe(store.firstAbove(draft.subjectBytes, 0), oldest) &&
        draft.bodyLength <= oldest.bodyLength)
    );
  }
}
