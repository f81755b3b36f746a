// Keeps the QoS 1 and 2 messages of one session until the client has acknowledged them. Deliveries
// are numbered consecutively, and the packet identifier follows from the number, so every server
// that resumes the session uses the same one.

import { type Message, messageBytes } from "./message.ts";
import type { Terms } from "./subscription.ts";

/** The default of `max_session_queue`. */
export const maxSessionQueueBytes: number = 256 * 1024 * 1024;
/** The default of `max_account_queue`. It applies once to persistent and once to clean sessions. */
export const maxAccountQueueBytes: number = 1024 * 1024 * 1024;
/** A queue below this size accepts messages even if its account is at the limit. */
export const shortQueueBytes: number = 64 * 1024;
/** So does the queue of a connected client below this part of the account's limit. */
const shortConnectedShare = 1 / 64;
/** Estimates of the memory that a delivery and a message use besides their contents. */
const deliveryOverheadBytes = 96;
const messageOverheadBytes = 160;
/**
 * The array is compacted when this many finished deliveries are at its front, and they are at least
 * half of it.
 */
const compactionThreshold = 64;

export const packetIdCount = 0xffff;

export interface QueueLimits {
  readonly sessionBytes: number;
  readonly accountBytes: number;
}

export const defaultQueueLimits: QueueLimits = {
  sessionBytes: maxSessionQueueBytes,
  accountBytes: maxAccountQueueBytes,
};

/** The most that one queue may contain while its account is at the limit. */
export function shortQueueLimit(limits: QueueLimits, isConnected: boolean): number {
  const share = isConnected ? limits.accountBytes * shortConnectedShare : 0;
  return Math.min(limits.sessionBytes, Math.max(shortQueueBytes, share));
}

export interface Delivery extends Terms {
  readonly message: Message;
  /** For QoS 2: PUBREC has arrived, so PUBREL is sent instead of the message. */
  isReleased: boolean;
}

export function deliveryOf(
  message: Message,
  { qos, retain, ids, queue }: Terms,
  isReleased = false,
): Delivery {
  return { message, qos, retain, ids, queue, isReleased };
}

export function packetIdOf(number: number): number {
  return (number % packetIdCount) + 1;
}

/** Counts the memory of several queues. A message that is in more than one of them counts once. */
export class QueueTotals {
  bytes = 0;
  deliveries = 0;
  readonly #references: Map<Message, number> = new Map();

  count(message: Message, change: 1 | -1): void {
    const before = this.#references.get(message) ?? 0;
    const after = before + change;
    if (after === 0) {
      this.#references.delete(message);
    } else {
      this.#references.set(message, after);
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

  isFull(limits: QueueLimits, isConnected: boolean): boolean {
    const hasSpace = this.#totals.bytes < limits.accountBytes;
    return this.bytes >= (hasSpace ? limits.sessionBytes : shortQueueLimit(limits, isConnected));
  }

  at(number: number): Delivery | null {
    return this.#items[number - this.#base] ?? null;
  }

  /**
   * Appends a delivery whatever the limits. Null takes up the number of a finished one, when a
   * queue is restored.
   */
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

  /**
   * Returns the deliveries that another member of their shared group may get when this session
   * ends. That excludes those with QoS 2 before the number `unsent`, which the client may have
   * received.
   */
  transferable(unsent: number): readonly Delivery[] {
    return this.list().filter(
      (one, at): one is Delivery =>
        one !== null && one.queue !== "" && (one.qos < 2 || this.first + at >= unsent),
    );
  }

  /** Returns a copy of the list from `first` on. */
  list(): readonly (Delivery | null)[] {
    return this.#items.slice(this.first - this.#base);
  }
}
