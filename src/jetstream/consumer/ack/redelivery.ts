// Tracks which unacknowledged messages must be redelivered and when: after their ack wait, or
// immediately after a NAK. It has no timer; the caller sets one from `nextDue`.
//
// Messages that were delivered once all have the same ack wait, so they become due in sequence
// order and a cursor is enough to track them. Only redelivered or postponed messages are kept in
// the heap.

import { DeadlineQueue } from "../../../base/deadline-queue.ts";
import { type Pending, stepPending } from "./pending.ts";

/**
 * Added to every ack wait, so that a message acknowledged at the last moment is not redelivered.
 */
const graceMillis = 1;
/**
 * The heap is rebuilt when it has more than twice as many entries as there are pending messages,
 * plus this many.
 */
const maxStaleEntries = 1024;

const firstCapacity = 64;
const keptCapacity = 4096;
const noDoubles: Float64Array = new Float64Array(0);
const noWords: Uint32Array = new Uint32Array(0);
const maxTurn = 2 ** 32 - 1;

export class Redelivery {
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

  /** The number of messages queued for redelivery. */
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
    return this.#queue.first();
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

/**
 * The FIFO queue of messages to redeliver. Each queued message gets a number, called its turn,
 * which is also stored in its pending entry. Removal is lazy: a queue entry whose number no longer
 * matches is stale and is dropped when it reaches the front.
 */
class RedeliveryQueue {
  readonly #pending: Pending;
  #sequences: Float64Array = noDoubles;
  #turns: Uint32Array = noWords;
  #head = 0;
  #entries = 0;
  #size = 0;
  #turn = 0;

  constructor(pending: Pending) {
    this.#pending = pending;
  }

  get size(): number {
    return this.#size;
  }

  get memoryBytes(): number {
    return this.#sequences.length * 12;
  }

  has(index: number): boolean {
    return this.#pending.turn(index) !== 0;
  }

  add(index: number): void {
    if (this.has(index)) {
      return;
    }
    if (this.#entries > this.#size * 2 + maxStaleEntries) {
      this.#dropStale();
    }
    if (this.#entries === this.#sequences.length) {
      this.#resize(Math.max(firstCapacity, this.#entries * 2));
    }
    this.#turn = this.#turn === maxTurn ? 1 : this.#turn + 1;
    const at = (this.#head + this.#entries) & (this.#sequences.length - 1);
    this.#sequences[at] = this.#pending.sequence(index);
    this.#turns[at] = this.#turn;
    this.#pending.setTurn(index, this.#turn);
    this.#entries++;
    this.#size++;
  }

  removeUpTo(sequence: number): void {
    this.#size -= this.#pending.removeUpTo(sequence, this.#size);
  }

  take(index: number): void {
    if (this.has(index)) {
      this.#pending.setTurn(index, 0);
      this.#size--;
    }
  }

  /** Returns the pending index of the first queued message, or -1 if the queue is empty. */
  first(): number {
    while (this.#size > 0 && this.#entries > 0) {
      const index = this.#indexAt(this.#head);
      if (index !== -1) {
        return index;
      }
      this.#head = (this.#head + 1) & (this.#sequences.length - 1);
      this.#entries--;
    }
    return -1;
  }

  clear(): void {
    this.#head = 0;
    this.#entries = 0;
    this.#size = 0;
    if (this.#sequences.length > keptCapacity) {
      this.#sequences = noDoubles;
      this.#turns = noWords;
    }
  }

  /** Returns the pending index for a queue entry, or -1 if the entry is stale. */
  #indexAt(at: number): number {
    const index = this.#pending.find(this.#sequences[at] ?? 0);
    return index !== -1 && this.#pending.turn(index) === this.#turns[at] ? index : -1;
  }

  #dropStale(): void {
    const mask = this.#sequences.length - 1;
    let kept = 0;
    for (let position = 0; position < this.#entries; position++) {
      const from = (this.#head + position) & mask;
      if (this.#indexAt(from) !== -1) {
        const to = (this.#head + kept) & mask;
        this.#sequences[to] = this.#sequences[from] ?? 0;
        this.#turns[to] = this.#turns[from] ?? 0;
        kept++;
      }
    }
    this.#entries = kept;
  }

  /** Capacities are powers of two. */
  #resize(capacity: number): void {
    const mask = this.#sequences.length - 1;
    const sequences = new Float64Array(capacity);
    const turns = new Uint32Array(capacity);
    for (let position = 0; position < this.#entries; position++) {
      const from = (this.#head + position) & mask;
      sequences[position] = this.#sequences[from] ?? 0;
      turns[position] = this.#turns[from] ?? 0;
    }
    this.#sequences = sequences;
    this.#turns = turns;
    this.#head = 0;
  }
}
