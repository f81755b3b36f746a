// Decides when a fair consumer reads new messages. It adds all of them to its backlog, whether or
// not a client is waiting, so that the keys at the end of the stream compete with the earlier ones.

import type { ReadResult } from "../../store/message-reads.ts";
import { ReadRetry } from "../../store/read-waits.ts";
import { misleadsConsumers } from "../../stream/durable-state.ts";
import type { ConsumerCore } from "../consumer-core.ts";

export class ReadAhead {
  readonly #core: ConsumerCore;
  readonly #readNew: () => ReadResult | "later";
  readonly #retry: ReadRetry;
  #isBehind = false;

  /** `readNew` reads for up to one turn, and returns "absent" if it can read no further. */
  constructor(core: ConsumerCore, readNew: () => ReadResult | "later") {
    this.#core = core;
    this.#readNew = readNew;
    this.#retry = new ReadRetry(core.deps.timers);
  }

  /** Whether the stream may have more messages, which later turns read. */
  get isBehind(): boolean {
    return this.#isBehind;
  }

  /**
   * Reads the messages that were stored since the last delivery. A long read continues only at the
   * end of each turn, so that deliveries get the turn's time first.
   */
  beforeDelivery(): void {
    if (this.#isBehind) {
      this.#core.owner.touch();
    } else {
      this.#read();
    }
  }

  endTurn(): void {
    const { cursor, deps, owner, isRefiltering, isSuspended } = this.#core;
    deps.stream.setAwake(owner, true);
    if (
      this.#retry.isBackingOff ||
      isRefiltering ||
      isSuspended ||
      misleadsConsumers(deps.stream)
    ) {
      return;
    }
    const backlogged = cursor.order?.backlogged;
    const wasBehind = this.#isBehind;
    this.#read();
    if (cursor.order?.backlogged !== backlogged || (wasBehind && !this.#isBehind)) {
      owner.wantPump();
    }
  }

  stop(): void {
    this.#retry[Symbol.dispose]();
  }

  #read(): void {
    const result = this.#readNew();
    this.#isBehind = result !== "absent";
    if (result === "unavailable") {
      this.#retryLater();
    } else {
      this.#retry.succeeded();
    }
  }

  #retryLater(): void {
    const { deps, owner } = this.#core;
    this.#retry.again(deps.stream.store, () => owner.touch());
  }
}
