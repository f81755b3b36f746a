// Decides when a backup has all messages of a state that the stream really had. A round covers the
// messages that were stored when it began. If one of them is removed before it is read, a newer
// message may have replaced it, so another round follows with the messages stored meanwhile.

import type { MessageStore } from "../store/message-store.ts";

/** The backup gives up after this many rounds that were not smaller than all earlier ones. */
const maxStalledRounds = 3;
/** A round counts as smaller if it has at most this share of the messages. */
const maxShrunkShare = 0.8;

export class BackupRounds {
  /** The end of the current round. */
  lastSequence = 0;
  readonly #store: MessageStore;
  /** The messages of the current round that have not been read. */
  #unread = 0;
  #minMessages = Number.POSITIVE_INFINITY;
  #stalledRounds = 0;

  constructor(store: MessageStore) {
    this.#store = store;
  }

  /** After the last read of a round: whether none of its messages was removed too early. */
  get isExact(): boolean {
    return this.#unread <= 0;
  }

  /** Whether the stream changes faster than the backup is transferred. */
  get isStalled(): boolean {
    return this.#stalledRounds >= maxStalledRounds;
  }

  begin(from: number): void {
    const { state, index } = this.#store;
    this.lastSequence = state.lastSequence;
    this.#unread = index.countBetween(from, state.lastSequence);
    if (this.#unread > this.#minMessages * maxShrunkShare) {
      this.#stalledRounds++;
    }
    this.#minMessages = Math.min(this.#minMessages, this.#unread);
  }

  onRead(): void {
    this.#unread--;
  }
}
