// Tracks which messages are durable and may therefore be delivered. Each message is stored with a
// ticket, and the store reports the highest durable ticket. It also counts the messages and bytes
// that are still waiting.

import { TicketQueue } from "../../base/ticket-queue.ts";
import type { ApiError } from "../api-error.ts";
import type { OnStreamDone } from "./stream-access.ts";

/** The ring has these four numbers for each append. */
const field = { ticket: 0, sequence: 1, cost: 2, messages: 3 } as const;
const fields = 4;
const noRing: Float64Array = new Float64Array(0);
const firstCapacity = 16;
const keptCapacity = 16_384;

export class Visibility {
  /** Messages up to this sequence may be delivered. */
  visibleSequence: number;
  waitingMessages = 0;
  /** The accounted size of the waiting messages. */
  waitingBytes = 0;
  /**
   * A ring buffer whose length is a power of two. `#used` elements are in use, from `#first` on.
   */
  #ring: Float64Array = noRing;
  #first = 0;
  #used = 0;
  readonly #waiting: TicketQueue<OnStreamDone> = new TicketQueue();

  constructor(lastSequence: number) {
    this.visibleSequence = lastSequence;
  }

  /** Records `messages` messages, ending at `sequence`, that were stored with this ticket. */
  stored(ticket: number, sequence: number, cost: number, messages = 1): void {
    if (this.#used === this.#ring.length) {
      this.#grow();
    }
    const ring = this.#ring;
    const at = (this.#first + this.#used) & (ring.length - 1);
    ring[at + field.ticket] = ticket;
    ring[at + field.sequence] = sequence;
    ring[at + field.cost] = cost;
    ring[at + field.messages] = messages;
    this.#used += fields;
    this.waitingMessages += messages;
    this.waitingBytes += cost;
  }

  whenDurable(ticket: number, onDone: OnStreamDone): void {
    this.#waiting.add(ticket, onDone);
  }

  /** Advances to the durable ticket. Returns whether any message became visible. */
  release(durable: number): boolean {
    const before = this.visibleSequence;
    const ring = this.#ring;
    while (this.#used > 0 && (ring[this.#first + field.ticket] ?? 0) <= durable) {
      const at = this.#first;
      this.visibleSequence = ring[at + field.sequence] ?? 0;
      this.waitingMessages -= ring[at + field.messages] ?? 0;
      this.waitingBytes -= ring[at + field.cost] ?? 0;
      this.#first = (at + fields) & (ring.length - 1);
      this.#used -= fields;
    }
    if (this.#used === 0 && ring.length > keptCapacity * fields) {
      this.#ring = noRing;
      this.#first = 0;
    }
    return this.visibleSequence !== before;
  }

  /** Runs, in order, the callbacks whose ticket is durable. */
  releaseWaiting(durable: number): void {
    for (const onDone of this.#waiting.takeUpTo(durable)) {
      onDone(null);
    }
  }

  /** Passes the error to all waiting callbacks and changes nothing else. */
  abandon(error: ApiError): void {
    for (const onDone of this.#waiting.takeAll()) {
      onDone(error);
    }
  }

  /** Called when the store has failed and nothing more can become durable. */
  fail(error: ApiError): void {
    this.abandon(error);
    this.waitingMessages = 0;
    this.waitingBytes = 0;
    this.#used = 0;
  }

  #grow(): void {
    const full = this.#ring;
    this.#ring = new Float64Array(Math.max(firstCapacity * fields, 2 * full.length));
    this.#ring.set(full.subarray(this.#first));
    this.#ring.set(full.subarray(0, this.#first), full.length - this.#first);
    this.#first = 0;
  }
}
