// Holds the QoS 1 and 2 messages of one session until the client has acknowledged them. Deliveries are numbered consecutively, and
// the packet identifier follows from the number, so every server that resumes the session uses the same one.

import { type Message, messageBytes } from "./message.ts";
import type { Terms } from "./subscription.ts";

/** The most that one session may have queued. */
export const maxSessionQueueBytes: number = 256 * 1024 * 1024;
/** Above this total for an account, only short queues accept more. It applies once to persistent and once to clean sessions. */
export const maxAccountQueueBytes: number = 1024 * 1024 * 1024;
const shortQueueBytes = 64 * 1024;
/** Abandoned sessions that fill the account must not cost a connected client its messages. */
const shortConnectedQueueBytes = 16 * 1024 * 1024;
/** Estimates of the memory that a delivery and a message use besides their contents. */
const deliveryOverheadBytes = 96;
const messageOverheadBytes = 160;
/** The array is compacted when this many finished deliveries are at its front, and they are at least half of it. */
const compactionThreshold = 64;

export const packetIdCount = 0xffff;

export interface Delivery extends Terms {
  readonly message: Message;
  /** For QoS 2: PUBREC has arrived, so PUBREL is sent instead of the message. */
  isReleased: boolean;
}

export function deliveryOf(message: Message, { qos, retain, ids, queue }: Terms): Delivery {
  return { message, qos, retain, ids, queue, isReleased: false };
}

export function packetIdOf(number: number): number {
  return (number % packetIdCount) + 1;
}

/** Counts the memory of several queues. A message that is in more than one of them counts once. */
export class QueueTotals {
  bytes = 0;
  deliveries = 0;
  readonly #holders: Map<Message, number> = new Map();

  /** The most that one queue may hold now. */
  limitFor(isConnected: boolean): number {
    const shortBytes = isConnected ? shortConnectedQueueBytes : shortQueueBytes;
    return this.bytes < maxAccountQueueBytes ? maxSessionQueueBytes : shortBytes;
  }

  count(message: Message, change: 1 | -1): void {
    const before = this.#holders.get(message) ?? 0;
    const after = before + change;
    if (after === 0) {
      this.#holders.delete(message);
    } else {
      this.#holders.set(message, after);
    }
    const own = before === 0 || after === 0 ? messageBytes(message) + messageOverheadBytes : 0;
    this.bytes += change * (own + deliveryOverheadBytes);
    this.deliveries += change;
  }
}

function costOf({ message }: Delivery): number {
  return messageBytes(message) + messageOverheadBytes + deliveryOverheadBytes;
}

export class DeliveryQueue {
  size = 0;
  bytes = 0;
  /** The number of the oldest unfinished delivery, or `end`. */
  first: number;
  readonly #totals: QueueTotals;
  /** Finished deliveries are null. */
  #items: (Delivery | null)[] = [];
  /** The number of the delivery at index 0. */
  #base: number;

  constructor(totals: QueueTotals, first = 0) {
    this.#totals = totals;
    this.first = first;
    this.#base = first;
  }

  /** The number that the next delivery gets. */
  get end(): number {
    return this.#base + this.#items.length;
  }

  isFull(isConnected: boolean): boolean {
    return this.bytes >= this.#totals.limitFor(isConnected);
  }

  at(number: number): Delivery | null {
    return this.#items[number - this.#base] ?? null;
  }

  /** Appends a delivery whatever the limits. Null takes up the number of a finished one, when a queue is restored. */
  add(delivery: Delivery | null): void {
    this.#items.push(delivery);
    if (delivery !== null) {
      this.size += 1;
      this.bytes += costOf(delivery);
      this.#totals.count(delivery.message, 1);
    }
  }

  /** Does nothing if the delivery is already finished. */
  finish(number: number): void {
    const delivery = this.at(number);
    if (delivery === null) {
      return;
    }
    this.#items[number - this.#base] = null;
    this.size -= 1;
    this.bytes -= costOf(delivery);
    this.#totals.count(delivery.message, -1);
    while (this.first < this.end && this.at(this.first) === null) {
      this.first += 1;
    }
    const finished = this.first - this.#base;
    if (finished >= compactionThreshold && finished * 2 >= this.#items.length) {
      this.#items = this.#items.slice(finished);
      this.#base = this.first;
    }
  }

  clear(): void {
    for (let number = this.end - 1; number >= this.first; number--) {
      this.finish(number);
    }
  }

  /** Returns a copy of the list from `first` on. */
  list(): readonly (Delivery | null)[] {
    return this.#items.slice(this.first - this.#base);
  }
}
