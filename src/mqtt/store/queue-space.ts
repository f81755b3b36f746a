// Divides an account's memory among the queues of its persistent sessions, so that the largest
// queues pay first. Near the account's limit they accept no further messages, and at the limit
// those of disconnected clients lose their oldest ones.

import {
  packetIdCount,
  type QueueLimits,
  type QueueTotals,
  shortQueueBytes,
  shortQueueLimit,
} from "../message/delivery-queue.ts";
import type { StoredSession } from "./stored-session.ts";

/** The most deliveries that one entry examines for eviction. */
export const maxEntryEvictions = 131_072;
/**
 * This part of the account's limit is reserved for queues of less than half the size of the
 * largest.
 */
const reservedShare = 1 / 16;
/**
 * An eviction frees this part of the account's limit. It is less than the reserve, so the largest
 * queues cannot refill the space.
 */
const freedShare = 1 / 256;
/** Each round of an eviction cuts the queues to this part of the previous round's size. */
const roundShare = 7 / 8;

/**
 * The results depend only on the sessions and the entry, and not on the order in which a server has
 * learned of the sessions.
 */
export class QueueSpace {
  readonly #totals: QueueTotals;
  readonly #onEvicted: (session: StoredSession) => void;
  /** Includes every session whose queue is not short. */
  readonly #long: Set<StoredSession> = new Set();
  /** The size of the largest queue when the current entry first needed it. */
  #largestBytes: number | null = null;
  #evictionsLeft = 0;
  #connectedLimit = 0;
  #disconnectedLimit = 0;

  constructor(totals: QueueTotals, onEvicted: (session: StoredSession) => void) {
    this.#totals = totals;
    this.#onEvicted = onEvicted;
  }

  onGrown(session: StoredSession): void {
    if (session.queue.bytes >= shortQueueBytes) {
      this.#long.add(session);
    }
  }

  onEnded(session: StoredSession): void {
    this.#long.delete(session);
  }

  beginEntry(): void {
    this.#largestBytes = null;
    this.#evictionsLeft = maxEntryEvictions;
  }

  /** Sets the limits for one message. They stay the same while it is added to its queues. */
  beginMessage(limits: QueueLimits): void {
    const { sessionBytes, accountBytes } = limits;
    if (this.#totals.bytes >= accountBytes && this.#evictionsLeft > 0) {
      this.#evict(accountBytes * (1 - freedShare));
    }
    let share = sessionBytes;
    if (this.#totals.bytes >= accountBytes) {
      share = 0;
    } else if (this.#totals.bytes >= accountBytes * (1 - reservedShare)) {
      share = Math.min(sessionBytes, this.#largest() / 2);
    }
    this.#connectedLimit = Math.max(share, shortQueueLimit(limits, true));
    this.#disconnectedLimit = Math.max(share, shortQueueLimit(limits, false));
  }

  isFull({ queue, owner }: StoredSession): boolean {
    return queue.bytes >= (owner === null ? this.#disconnectedLimit : this.#connectedLimit);
  }

  #largest(): number {
    if (this.#largestBytes === null) {
      this.#largestBytes = shortQueueBytes;
      for (const session of this.#long) {
        this.#largestBytes = Math.max(this.#largestBytes, session.queue.bytes);
        if (session.queue.bytes < shortQueueBytes) {
          this.#long.delete(session);
        }
      }
    }
    return this.#largestBytes;
  }

  #evict(targetBytes: number): void {
    const floor = Math.max(this.#largest() / 2, shortQueueBytes);
    const payers = [...this.#long]
      .filter(({ owner, queue }) => owner === null && queue.bytes > floor)
      .sort((one, other) => other.queue.bytes - one.queue.bytes || one.number - other.number);
    let level = payers[0]?.queue.bytes ?? floor;
    while (level > floor && this.#totals.bytes > targetBytes) {
      level = Math.max(level * roundShare, floor);
      for (const session of payers) {
        this.#cut(session, level, targetBytes);
      }
    }
    if (this.#totals.bytes > targetBytes) {
      this.#evictionsLeft = 0;
    }
  }

  #cut(session: StoredSession, level: number, targetBytes: number): void {
    const { queue } = session;
    // A QoS 2 delivery that may have begun must be completed, or the client would keep its packet
    // identifier.
    const unsent = Math.min(session.unsent, queue.first + packetIdCount);
    for (let number = queue.first; number < queue.end && this.#evictionsLeft > 0; number++) {
      if (queue.bytes <= level || this.#totals.bytes <= targetBytes) {
        return;
      }
      const delivery = queue.at(number);
      this.#evictionsLeft -= delivery === null ? 0 : 1;
      if (delivery !== null && (delivery.qos < 2 || number >= unsent)) {
        queue.finish(number);
        this.#onEvicted(session);
      }
    }
  }
}
