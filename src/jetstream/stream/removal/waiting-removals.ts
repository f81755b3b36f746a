// Delays the removal of an unreplicated stream's acknowledged messages while their cold records
// load. If the server crashes first, the stream removes them when its consumers have been
// recovered.

import { TicketQueue } from "../../../base/ticket-queue.ts";
import type { MessageStore } from "../../store/message-store.ts";

/**
 * Acknowledged messages of a stream that wait for loads. Further ones are removed with blocking
 * reads.
 */
const maxWaitingRemovals = 16_384;

export class WaitingRemovals {
  readonly #store: MessageStore;
  readonly #remove: (sequence: number) => void;
  /** The sequences by ticket, in ascending order of tickets. */
  readonly #waiting: Map<number, number> = new Map();
  readonly #callbacks: TicketQueue<() => void> = new TicketQueue();
  #lastTicket = 0;

  /** `remove` must not throw. */
  constructor(store: MessageStore, remove: (sequence: number) => void) {
    this.#store = store;
    this.#remove = remove;
  }

  /** Returns true if the message is cold, and will be passed to `remove` later. */
  take(sequence: number): boolean {
    const loads = this.#store.removalLoads;
    if (loads === undefined || this.#waiting.size >= maxWaitingRemovals || !loads.takeProbe()) {
      return false;
    }
    loads.probeMessage(sequence);
    const pending = loads.takePending();
    if (pending !== null) {
      this.#waiting.set(++this.#lastTicket, sequence);
      pending.onLoaded = this.#end.bind(this, this.#lastTicket);
    }
    return pending !== null;
  }

  /** Calls back when the messages that wait now have been removed, which may be at once. */
  whenRemoved(onRemoved: () => void): void {
    if (this.#waiting.size === 0) {
      onRemoved();
    } else {
      this.#callbacks.add(this.#lastTicket, onRemoved);
    }
  }

  /** Removes all waiting messages, with blocking reads. */
  finish(): void {
    for (const ticket of this.#waiting.keys()) {
      this.#end(ticket);
    }
  }

  #end(ticket: number): void {
    const sequence = this.#waiting.get(ticket);
    if (sequence === undefined) {
      return;
    }
    this.#waiting.delete(ticket);
    this.#remove(sequence);
    const [oldest = this.#lastTicket + 1] = this.#waiting.keys();
    const callbacks = this.#callbacks;
    for (let due = callbacks.takeFirst(oldest - 1); due; due = callbacks.takeFirst(oldest - 1)) {
      due();
    }
  }
}
