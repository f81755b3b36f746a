// Isolates the last attempts of messages whose previous delivery timed out: only one of them is in
// flight at a time. A message that crashes its worker also times out the messages that were fetched
// with it, and these would otherwise share all its attempts. Other deliveries continue meanwhile.

import { type Pending, stepPending } from "./pending.ts";
import type { RedeliveryQueue } from "./redelivery-queue.ts";

export class LastAttempts {
  /** The number of a message's last delivery. */
  readonly lastDelivery: number;
  readonly #pending: Pending;
  readonly #queue: RedeliveryQueue;
  /**
   * The sequences whose last attempts may be in flight. There are several only at first, because
   * the stored state does not say which one was isolated.
   */
  readonly #inFlight: number[] = [];
  /** The sequence that `next` has last chosen for an isolated attempt. */
  #chosen = 0;
  /** What the queued messages have waited for since the last call to `next`. */
  #awaited: "nothing" | "attempt" | "turn" = "nothing";

  constructor(pending: Pending, queue: RedeliveryQueue, lastDelivery: number) {
    this.lastDelivery = lastDelivery;
    this.#pending = pending;
    this.#queue = queue;
    const first = pending.redelivered === 0 ? -1 : pending.first();
    for (let index = first; index !== -1; index = pending.after(index)) {
      if (this.#isInFlight(index)) {
        this.#inFlight.push(pending.sequence(index));
      }
    }
  }

  /** Returns the pending index of the next message to redeliver, or -1 if none may be sent now. */
  next(): number {
    this.#chosen = 0;
    if (this.#isBusy()) {
      return this.#nextOrdinary();
    }
    this.#awaited = "nothing";
    const aside = this.#queue.firstAside();
    const index = aside === -1 ? this.#queue.first() : aside;
    if (index !== -1 && this.#needsIsolation(index)) {
      this.#chosen = this.#pending.sequence(index);
      this.#inFlight.push(this.#chosen);
    }
    return index;
  }

  /** Whether the message that is being delivered is an isolated attempt. */
  isIsolated(sequence: number): boolean {
    return sequence === this.#chosen;
  }

  /** Returns true once if `next` may now have a message that it has not returned before. */
  takeWakeUp(): boolean {
    const isDue = this.#awaited === "turn" || (this.#awaited === "attempt" && !this.#isBusy());
    if (isDue) {
      this.#awaited = "nothing";
    }
    return isDue;
  }

  /** Sets aside the last attempts at the front of the queue. */
  #nextOrdinary(): number {
    const queue = this.#queue;
    this.#awaited = "attempt";
    for (let left = stepPending; left > 0; left--) {
      const index = queue.first();
      if (index === -1 || !this.#needsIsolation(index)) {
        return index;
      }
      queue.setAside(index);
    }
    this.#awaited = "turn";
    return -1;
  }

  /** A -NAK proves that the message did not crash its worker. */
  #needsIsolation(index: number): boolean {
    const pending = this.#pending;
    const delivery = pending.deliveries(index) + (pending.isUnsent(index) ? 0 : 1);
    return delivery >= this.lastDelivery && !pending.isNaked(index);
  }

  #isInFlight(index: number): boolean {
    return this.#pending.deliveries(index) >= this.lastDelivery && !this.#queue.has(index);
  }

  #isBusy(): boolean {
    const inFlight = this.#inFlight;
    while (inFlight.length > 0) {
      const index = this.#pending.find(inFlight[inFlight.length - 1] ?? 0);
      if (index !== -1 && this.#isInFlight(index)) {
        return true;
      }
      inFlight.pop();
    }
    return false;
  }
}
