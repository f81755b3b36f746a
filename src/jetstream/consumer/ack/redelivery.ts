// Tracks which unacknowledged messages must be redelivered and when: after their ack wait, or
// immediately after a NAK. It has no timer; the caller sets one from `nextDue`.
//
// Messages that were delivered once all have the same ack wait, so they become due in sequence
// order and a cursor is enough to track them. Only redelivered or postponed messages are kept in
// the heap.

import { DeadlineQueue } from "../../../base/deadline-queue.ts";
import { LastAttempts } from "./last-attempts.ts";
import { type Pending, stepPending } from "./pending.ts";
import { RedeliveryQueue } from "./redelivery-queue.ts";

/**
 * Added to every ack wait, so that a message acknowledged at the last moment is not redelivered.
 */
const graceMillis = 1;
/**
 * The heap is rebuilt when it has more than twice as many entries as there are pending messages,
 * plus this many.
 */
const maxStaleEntries = 1024;

export class Redelivery {
  /** Null unless last attempts are isolated. */
  lastAttempts: LastAttempts | null = null;
  readonly #pending: Pending;
  readonly #queue: RedeliveryQueue;
  /**
   * Created on first use. An entry may be earlier than its message's deadline, so it is checked
   * when it comes due.
   */
  #heap: DeadlineQueue | null = null;
  #waitMillis = 0;
  #backoffMillis: readonly number[] = [];
  /** Below this sequence, no message is still in its first ack wait. */
  #cursor = 0;
  /** While the heap is being rebuilt, the first sequence that it may lack. */
  #rebuildsFrom: number | null = null;

  constructor(pending: Pending) {
    this.#pending = pending;
    this.#queue = new RedeliveryQueue(pending);
  }

  /** The number of messages queued for redelivery, including last attempts that must wait. */
  get queued(): number {
    return this.#queue.size;
  }

  get memoryBytes(): number {
    return (this.#heap?.memoryBytes ?? 0) + this.#queue.memoryBytes;
  }

  /**
   * Sets the ack wait, where 0 means no timeout, and the backoff. They also apply to messages that
   * are already pending.
   */
  setWaits(waitMillis: number, backoffMillis: readonly number[]): void {
    this.#waitMillis = waitMillis;
    this.#backoffMillis = backoffMillis;
    this.rebuild();
  }

  /** Isolates each delivery with this number that follows a timeout, or none if it is 0. */
  isolate(lastDelivery: number): void {
    if (lastDelivery !== (this.lastAttempts?.lastDelivery ?? 0)) {
      this.#queue.restoreAside();
      this.lastAttempts =
        lastDelivery === 0 ? null : new LastAttempts(this.#pending, this.#queue, lastDelivery);
    }
  }

  /** Returns the ack wait for a message that has been delivered this many times. */
  waitAfter(deliveries: number): number {
    const backoff = this.#backoffMillis;
    const wait =
      backoff.length === 0
        ? this.#waitMillis
        : (backoff[Math.min(Math.max(deliveries, 1), backoff.length) - 1] ?? 0);
    return wait + graceMillis;
  }

  /** Returns the time at which a message's current ack wait expires. */
  dueTime(index: number): number {
    return this.#pending.time(index) + this.waitAfter(this.#pending.deliveries(index));
  }

  /** The earliest time at which an ack wait may expire, or Infinity if none will. */
  get nextDue(): number {
    if (this.#waitMillis === 0) {
      return Number.POSITIVE_INFINITY;
    }
    if (this.#rebuildsFrom !== null) {
      return 0;
    }
    const index = this.#firstWaiting();
    const due =
      index === -1 ? Number.POSITIVE_INFINITY : this.#pending.time(index) + this.waitAfter(1);
    return Math.min(due, this.#firstHeapDue);
  }

  /**
   * Returns up to `max` sequences whose ack wait has expired, in ascending order. They stop being
   * timed but are not queued yet.
   */
  takeDue(now: number, max: number): Float64Array {
    this.#continueRebuild();
    if (this.#waitMillis === 0 || this.#rebuildsFrom !== null) {
      return new Float64Array(0);
    }
    const due: number[] = [];
    this.#takeFirstDue(now, max, due);
    this.#takeHeapDue(now, max, due);
    return Float64Array.from(due).sort();
  }

  /** Queues a message for redelivery as soon as a client is ready. */
  enqueue(index: number): void {
    this.#queue.add(index);
  }

  /** Returns the pending index of the next message to redeliver, or -1 if there is none. */
  peek(): number {
    return this.lastAttempts === null ? this.#queue.first() : this.lastAttempts.next();
  }

  /**
   * Restarts a message's ack wait at `time`, after a redelivery, a progress acknowledgement or a
   * NAK.
   */
  waitFrom(index: number, time: number, deliveries: number): void {
    this.forget(index);
    const pending = this.#pending;
    const due = time + this.waitAfter(deliveries);
    const isInHeap = pending.hasOwnDue(index);
    const was = this.dueTime(index);
    pending.setTime(index, time);
    pending.setOwnDue(index, true);
    // An existing heap entry with an earlier deadline is enough: it is reinserted when it comes
    // due.
    if (!isInHeap || due < was) {
      this.#push(pending.sequence(index), due);
    }
  }

  /** Takes a message out of the redelivery queue before it is removed, redelivered or postponed. */
  forget(index: number): void {
    this.#queue.take(index);
  }

  /** Removes the pending messages up to this sequence, many times faster than one by one. */
  removeUpTo(sequence: number): void {
    this.#queue.removeUpTo(sequence);
  }

  clear(): void {
    this.#queue.clear();
    this.#heap = null;
    this.#cursor = 0;
    this.#rebuildsFrom = null;
  }

  /**
   * Rebuilds the heap and resets the cursor. With many pending messages, `takeDue` continues that
   * and is due until it has ended.
   */
  rebuild(): void {
    this.#heap = null;
    this.#cursor = 0;
    this.#rebuildsFrom = 0;
    this.#continueRebuild();
  }

  #continueRebuild(): void {
    const from = this.#rebuildsFrom;
    if (from === null) {
      return;
    }
    const pending = this.#pending;
    let index = pending.firstFrom(from);
    let isAtCursor = this.#cursor === from;
    for (let left = stepPending; index !== -1 && left > 0; left--) {
      const hasOwnDue = pending.hasOwnDue(index);
      // A queued message needs its entry too, because `waitFrom` relies on it.
      if (hasOwnDue) {
        this.#addToHeap(pending.sequence(index), this.dueTime(index));
      }
      isAtCursor &&= hasOwnDue;
      index = pending.after(index);
    }
    this.#rebuildsFrom = index === -1 ? null : pending.sequence(index);
    if (isAtCursor) {
      this.#cursor = this.#rebuildsFrom ?? from;
    }
  }

  #push(sequence: number, due: number): void {
    if ((this.#heap?.size ?? 0) > this.#pending.size * 2 + maxStaleEntries) {
      this.rebuild();
    } else {
      this.#addToHeap(sequence, due);
    }
  }

  #addToHeap(sequence: number, due: number): void {
    this.#heap ??= new DeadlineQueue(() => true);
    this.#heap.add(sequence, due);
  }

  get #firstHeapDue(): number {
    const heap = this.#heap;
    return heap === null || heap.size === 0 ? Number.POSITIVE_INFINITY : heap.next();
  }

  /**
   * Returns the pending index of the first message that is still in its first ack wait, or -1 if
   * there is none.
   */
  #firstWaiting(): number {
    const pending = this.#pending;
    let index = pending.firstFrom(this.#cursor);
    while (index !== -1 && (this.#queue.has(index) || pending.hasOwnDue(index))) {
      this.#cursor = pending.sequence(index) + 1;
      index = pending.after(index);
    }
    return index;
  }

  #takeFirstDue(now: number, max: number, due: number[]): void {
    const pending = this.#pending;
    const wait = this.waitAfter(1);
    while (due.length < max) {
      const index = this.#firstWaiting();
      if (index === -1 || pending.time(index) + wait > now) {
        return;
      }
      const sequence = pending.sequence(index);
      this.#cursor = sequence + 1;
      due.push(sequence);
    }
  }

  #takeHeapDue(now: number, max: number, due: number[]): void {
    const pending = this.#pending;
    const heap = this.#heap;
    while (heap !== null && due.length < max && this.#firstHeapDue <= now) {
      const sequence = heap.takeNext();
      const index = pending.find(sequence);
      if (index === -1 || !pending.hasOwnDue(index)) {
        continue;
      }
      if (this.#queue.has(index)) {
        pending.setOwnDue(index, false);
        continue;
      }
      const dueTime = this.dueTime(index);
      if (dueTime > now) {
        heap.add(sequence, dueTime);
      } else {
        pending.setOwnDue(index, false);
        due.push(sequence);
      }
    }
  }
}
