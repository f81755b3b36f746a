// Tracks which messages are durable and may therefore be delivered. Each message is stored with a ticket, and the store reports
// the highest durable ticket. It also counts the messages and bytes that are still waiting.

import { TicketQueue } from "../../base/ticket-queue.ts";
import type { ApiError } from "../api-error.ts";
import type { OnStreamDone } from "./stream-access.ts";

const noDoubles: Float64Array = new Float64Array(0);
const noInts: Int32Array = new Int32Array(0);
const firstCapacity = 16;
const keptCapacity = 16_384;

export class Visibility {
  /** Messages up to this sequence may be delivered. */
  visibleSequence: number;
  waitingMessages = 0;
  /** The accounted size of the waiting messages. */
  waitingBytes = 0;
  #tickets: Float64Array = noDoubles;
  #sequences: Float64Array = noDoubles;
  #costs: Float64Array = noDoubles;
  #messages: Int32Array = noInts;
  #mask = -1;
  #first = 0;
  #count = 0;
  readonly #waiting: TicketQueue<OnStreamDone> = new TicketQueue();

  constructor(lastSequence: number) {
    this.visibleSequence = lastSequence;
  }

  /** Records `messages` messages, ending at `sequence`, that were stored with this ticket. */
  stored(ticket: number, sequence: number, cost: number, messages = 1): void {
    if (this.#count > this.#mask) {
      this.#resize(Math.max(firstCapacity, (this.#mask + 1) * 2));
    }
    const entry = (this.#first + this.#count) & this.#mask;
    this.#tickets[entry] = ticket;
    this.#sequences[entry] = sequence;
    this.#costs[entry] = cost;
    this.#messages[entry] = messages;
    this.#count += 1;
    this.waitingMessages += messages;
    this.waitingBytes += cost;
  }

  whenDurable(ticket: number, onDone: OnStreamDone): void {
    this.#waiting.add(ticket, onDone);
  }

  /** Advances to the durable ticket. Returns whether any message became visible. */
  release(durable: number): boolean {
    const before = this.visibleSequence;
    while (this.#count > 0 && (this.#tickets[this.#first] ?? 0) <= durable) {
      this.visibleSequence = this.#sequences[this.#first] ?? 0;
      this.waitingMessages -= this.#messages[this.#first] ?? 0;
      this.waitingBytes -= this.#costs[this.#first] ?? 0;
      this.#first = (this.#first + 1) & this.#mask;
      this.#count -= 1;
    }
    if (this.#count === 0 && this.#mask >= keptCapacity) {
      this.#first = 0;
      this.#resize(firstCapacity);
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
    this.#count = 0;
  }

  #resize(capacity: number): void {
    this.#tickets = this.#moved(new Float64Array(capacity), this.#tickets);
    this.#sequences = this.#moved(new Float64Array(capacity), this.#sequences);
    this.#costs = this.#moved(new Float64Array(capacity), this.#costs);
    this.#messages = this.#moved(new Int32Array(capacity), this.#messages);
    this.#first = 0;
    this.#mask = capacity - 1;
  }

  #moved<Column extends Float64Array | Int32Array>(to: Column, from: Column): Column {
    for (let at = 0; at < this.#count; at++) {
      to[at] = from[(this.#first + at) & this.#mask] ?? 0;
    }
    return to;
  }
}
