// Keeps a consumer's delivery state: the last delivered sequences, the ack floor and the pending
// messages. All changes to that state are made here and reported to a recorder, so that they can be
// replayed. The ledger does not depend on clients or the stream.

import { assert } from "../../../base/assert.ts";
import type { SequenceSet } from "../../../base/sequence-set.ts";
import { Pending } from "../ack/pending.ts";
import { Redelivery } from "../ack/redelivery.ts";
import { type FilterChange, OrderState } from "./order-state.ts";

/**
 * The changes to a single message that only a consumer with ordering per key makes. They are named
 * after the ledger's methods.
 */
export type OrderChange = "block" | "unblock" | "returnToBacklog" | "skipBacklogged";

/** Receives the ledger's changes in order. `time` is on the consumer's monotonic clock. */
export interface LedgerRecorder {
  delivered(sequence: number, previous: number, time: number): void;
  /** Like `delivered`, for `count` consecutive sequences. */
  deliveredRange(first: number, count: number, previous: number, time: number): void;
  redelivered(sequence: number, time: number): void;
  acknowledged(sequence: number): void;
  acknowledgedRange(first: number, count: number): void;
  /** Counts as an acknowledgement once the stream's change with this ticket is durable. */
  removed(sequence: number, ticket: number): void;
  acknowledgedAll(sequence: number, consumerSequence: number): void;
  exceeded(sequence: number): void;
  forgotten(sequence: number): void;
  waitsFrom(sequence: number, time: number): void;
  /**
   * The delivered sequences or the ack floor have moved, as with the ack policy "none". The pending
   * messages are unchanged.
   */
  advanced(): void;
  /** The highest delivered sequence has changed without being recorded. */
  jumped(): void;
  backlogged(first: number, count: number): void;
  orderChanged(change: OrderChange, sequence: number): void;
}

export class ConsumerLedger {
  readonly pending: Pending = new Pending();
  readonly redelivery: Redelivery = new Redelivery(this.pending);
  /**
   * The delivery counts of messages that were given up, for example at `max_deliver`. They are not
   * pending any more.
   */
  readonly exceeded: Map<number, number> = new Map();
  recorder: LedgerRecorder | null = null;
  /** Null unless the consumer is ordered or fair, or goes back for jobs that it has passed. */
  order: OrderState | null = null;
  /** The last consumer sequence assigned, and the highest stream sequence delivered. */
  deliveredConsumer = 0;
  deliveredStream = 0;
  /**
   * The ack floor: no message up to these sequences is pending. It also passes messages that were
   * skipped or given up, so it does not prove an acknowledgement.
   */
  floorConsumer = 0;
  /**
   * The pending messages below this sequence reflect the reported progress of all purges. It is not
   * stored.
   */
  purgeCheckedBelow = 0;
  floorStream = 0;
  /**
   * From this stream sequence on, every matching message that the consumer has passed was delivered
   * and is either acknowledged or still listed here. Nothing is known about earlier messages. It is
   * at most `floorStream + 1`, except after `goBackFor`.
   */
  trackedFrom = 1;
  readonly #isAudited: boolean;

  constructor(isAudited = false) {
    this.#isAudited = isAudited;
  }

  get redelivered(): number {
    return this.pending.redelivered + this.exceeded.size;
  }

  /** The sequence after the last one that was delivered or backlogged. */
  get nextInStream(): number {
    return Math.max(this.deliveredStream, this.order?.lastBacklogged ?? 0) + 1;
  }

  /**
   * The ack floor's consumer sequence. With ordering per key, pending messages are not sorted by
   * consumer sequence, so `floorConsumer` is only a lower bound.
   */
  get exactFloorConsumer(): number {
    const { pending } = this;
    if (this.order === null) {
      return this.floorConsumer;
    }
    let floor = this.deliveredConsumer;
    for (let index = pending.first(); index !== -1; index = pending.after(index)) {
      floor = Math.min(floor, pending.consumerSequence(index) - 1);
    }
    return Math.max(0, floor);
  }

  /**
   * Resets the state so that delivery starts at `sequence`. An earlier message that was given up
   * stays listed if `keepsExceeded` returns true for it.
   */
  startAt(sequence: number, keepsExceeded?: (sequence: number) => boolean): void {
    let isSkipping = sequence > this.floorStream + 1;
    for (const exceeded of this.exceeded.keys()) {
      if (exceeded >= sequence || keepsExceeded?.(exceeded) !== true) {
        isSkipping ||= exceeded < sequence;
        this.exceeded.delete(exceeded);
      }
    }
    this.trackedFrom = isSkipping ? sequence : Math.min(this.trackedFrom, sequence);
    this.pending.clear();
    this.redelivery.clear();
    this.order?.clear();
    this.deliveredConsumer = 0;
    this.deliveredStream = sequence - 1;
    this.floorConsumer = 0;
    this.floorStream = sequence - 1;
  }

  /** Records a first delivery that requires an acknowledgement. */
  deliver(sequence: number, time: number): void {
    const previous = this.deliveredStream;
    this.deliveredConsumer++;
    this.order?.backlogged.remove(sequence);
    const index = this.pending.add(sequence, this.deliveredConsumer, time);
    if (sequence > previous) {
      this.deliveredStream = sequence;
    } else {
      // Its ack wait does not expire in sequence order.
      this.redelivery.waitFrom(index, time, 1);
    }
    this.recorder?.delivered(sequence, previous, time);
  }

  /** Like `deliver`, for `count` consecutive sequences above `deliveredStream`. */
  deliverRange(first: number, count: number, time: number): void {
    const previous = this.deliveredStream;
    this.pending.addRange(first, this.deliveredConsumer + 1, count, time);
    this.deliveredConsumer += count;
    this.deliveredStream = first + count - 1;
    this.recorder?.deliveredRange(first, count, previous, time);
  }

  /**
   * Records `count` deliveries that require no acknowledgement, of which `sequence` is the last.
   */
  deliverUnacknowledged(sequence: number, count = 1): void {
    this.deliveredConsumer += count;
    this.deliveredStream = sequence;
    this.floorConsumer = this.deliveredConsumer;
    this.floorStream = sequence;
    this.recorder?.advanced();
  }

  redeliver(index: number, time: number): void {
    this.deliveredConsumer++;
    const deliveries = this.pending.deliveries(index) + 1;
    this.redelivery.waitFrom(index, time, deliveries);
    this.pending.addDelivery(index);
    this.recorder?.redelivered(this.pending.sequence(index), time);
  }

  /**
   * Acknowledges a message that was removed from the stream. This is recorded once the stream's
   * change `ticket` is durable.
   */
  dropRemoved(index: number, ticket: number): void {
    this.recorder?.removed(this.pending.sequence(index), ticket);
    this.#remove(index);
  }

  /** Drops a purged message. Like purgeBelow(), this is not recorded. */
  dropPurged(index: number): void {
    this.#remove(index);
  }

  /** Returns false if the message was not pending. */
  acknowledge(sequence: number): boolean {
    const index = this.pending.find(sequence);
    const wasExceeded = this.exceeded.delete(sequence);
    if (index !== -1) {
      this.#remove(index);
    } else if (wasExceeded) {
      this.#left(sequence);
    }
    if (index !== -1 || wasExceeded) {
      this.recorder?.acknowledged(sequence);
    }
    return index !== -1;
  }

  /**
   * Acknowledges `count` consecutive sequences at once, if they directly follow the ack floor and
   * no message is being redelivered. Otherwise it changes nothing and returns false.
   */
  acknowledgeAtFloor(first: number, count: number): boolean {
    const { pending } = this;
    const isPlain =
      this.exceeded.size === 0 &&
      this.redelivery.queued === 0 &&
      pending.beginsWith(first, count) &&
      pending.consumerSequence(pending.first()) === this.floorConsumer + 1;
    if (!isPlain) {
      return false;
    }
    if (count > 1) {
      pending.removeFirst(count - 1);
      assert(
        pending.sequence(pending.first()) === first + count - 1,
        "the ack floor would pass a message after the acknowledged range",
      );
      this.floorConsumer = pending.consumerSequence(pending.first()) - 1;
    }
    this.#remove(pending.first());
    this.recorder?.acknowledgedRange(first, count);
    return true;
  }

  /**
   * Acknowledges all messages up to `sequence`. `removed` is called for each pending message except
   * `sequence` itself, until it returns false.
   */
  acknowledgeAll(
    sequence: number,
    consumerSequence: number,
    removed?: (sequence: number) => boolean,
  ): boolean {
    if (consumerSequence <= this.floorConsumer || sequence <= this.floorStream) {
      return false;
    }
    const { pending } = this;
    for (let index = pending.first(); index !== -1; index = pending.first()) {
      const lowest = pending.sequence(index);
      if (lowest > sequence) {
        break;
      }
      this.redelivery.forget(index);
      pending.remove(index);
      if (lowest !== sequence && removed?.(lowest) !== true) {
        this.redelivery.removeUpTo(sequence);
      }
    }
    this.#dropExceeded(0, sequence);
    if (this.#isAudited) {
      this.#auditFloor(this.floorStream, sequence);
    }
    this.floorConsumer = consumerSequence;
    this.floorStream = sequence;
    this.recorder?.acknowledgedAll(sequence, consumerSequence);
    return true;
  }

  /**
   * Sets the ack floor as `acknowledgeAll` does, but keeps the messages that were given up. No
   * message up to `sequence` may be pending.
   */
  setFloor(sequence: number, consumerSequence: number): void {
    if (this.#isAudited) {
      this.#auditFloor(this.floorStream, sequence);
    }
    this.floorConsumer = consumerSequence;
    this.floorStream = sequence;
    this.recorder?.advanced();
  }

  /**
   * Gives up on a message. It is no longer pending but is not acknowledged either, so the ack floor
   * does not move.
   */
  exceed(index: number): void {
    const sequence = this.#exceed(index);
    this.#left(sequence);
    this.recorder?.exceeded(sequence);
  }

  #exceed(index: number): number {
    const sequence = this.pending.sequence(index);
    this.exceeded.set(sequence, this.pending.deliveries(index));
    this.redelivery.forget(index);
    this.pending.remove(index);
    return sequence;
  }

  /** Drops an exceeded message that was removed from the stream. */
  forget(sequence: number): void {
    if (this.exceeded.delete(sequence)) {
      this.#left(sequence);
      this.recorder?.forgotten(sequence);
    }
  }

  /** Restarts a message's ack wait at `time`, which may be in the future. */
  waitFrom(index: number, time: number): void {
    this.redelivery.waitFrom(index, time, this.pending.deliveries(index));
    this.recorder?.waitsFrom(this.pending.sequence(index), time);
  }

  /**
   * Advances past a purge of the messages below `first`. This is not recorded: the record could
   * become durable before the purge does, and after a crash the consumer would skip messages that
   * still exist. Recovery checks the stream instead.
   */
  purgeBelow(first: number): void {
    this.dropBelow(first);
    this.recorder?.jumped();
    if (this.deliveredStream < first - 1) {
      this.deliveredStream = first - 1;
      this.trackedFrom = first;
    }
    if (this.order !== null) {
      this.#raiseOrderedFloor(this.order);
    } else if (this.floorStream < first - 1) {
      const isEmpty = this.pending.size === 0;
      assert(
        isEmpty || this.pending.sequence(this.pending.first()) >= first,
        "a purge would move the ack floor past a pending message",
      );
      this.floorConsumer = isEmpty ? this.deliveredConsumer : this.floorConsumer;
      this.floorStream = isEmpty ? this.deliveredStream : first - 1;
    }
  }

  /** Drops the pending and exceeded messages below `first`. This is not recorded either. */
  dropBelow(first: number): void {
    this.#dropFromFloor(first);
    for (let index = this.pending.first(); index !== -1; index = this.pending.first()) {
      const sequence = this.pending.sequence(index);
      if (sequence >= first) {
        break;
      }
      this.#remove(index);
    }
    this.#dropExceeded(0, first - 1);
    if (this.order !== null) {
      this.order.backlogged.removeBelow(first);
      this.#raiseOrderedFloor(this.order);
    }
  }

  /**
   * Rolls the state back when the stream's last sequence is below the delivered one. The stream has
   * lost messages and will reuse their sequences.
   */
  cutTo(last: number): void {
    this.order?.cutTo(last);
    this.trackedFrom = Math.min(this.trackedFrom, last + 1);
    const delivered = Math.min(this.deliveredStream, last);
    if (this.floorStream > last) {
      this.floorStream = last;
      this.floorConsumer = this.deliveredConsumer;
      this.pending.clear();
      this.redelivery.clear();
    }
    let highest = 0;
    let highestConsumer = 0;
    for (let index = this.pending.first(); index !== -1; index = this.pending.after(index)) {
      if (this.pending.sequence(index) > last) {
        this.redelivery.forget(index);
        this.pending.remove(index);
        if (this.pending.size === 0) {
          break;
        }
      } else {
        highest = this.pending.sequence(index);
        highestConsumer = Math.max(highestConsumer, this.pending.consumerSequence(index));
      }
    }
    this.#dropExceeded(last + 1, Number.POSITIVE_INFINITY);
    if (this.order !== null) {
      // Delivering acknowledged messages again would put them after later ones of their keys.
      this.deliveredStream = delivered;
      this.floorStream = Math.min(this.floorStream, delivered);
      return;
    }
    const isEmpty = this.pending.size === 0;
    this.deliveredStream = isEmpty ? this.floorStream : highest;
    this.deliveredConsumer = isEmpty ? this.floorConsumer : highestConsumer;
  }

  /** The number of pending messages below this sequence. */
  pendingBelow(sequence: number): number {
    const { pending } = this;
    if (sequence > this.deliveredStream) {
      return pending.size;
    }
    let count = 0;
    for (let at = pending.first(); at !== -1 && pending.sequence(at) < sequence; count++) {
      at = pending.after(at);
    }
    return count;
  }

  /** Whether the message is pending or backlogged. One that was given up is neither. */
  isUnfinished(sequence: number): boolean {
    return (
      this.order?.backlogged.has(sequence) === true ||
      (this.pending.size > 0 && this.pending.find(sequence) !== -1)
    );
  }

  /** Whether the consumer still needs this message, which matches its filter. */
  needs(sequence: number, awaitsAcks: boolean): boolean {
    if (sequence > this.deliveredStream || this.order?.backlogged.has(sequence)) {
      return true;
    }
    if (sequence > this.floorStream) {
      return !awaitsAcks || this.pending.find(sequence) !== -1 || this.exceeded.has(sequence);
    }
    return this.exceeded.has(sequence);
  }

  /**
   * Whether the ledger proves the acknowledgement of this message, which matched the consumer's
   * filter when it was passed.
   */
  provesAcknowledged(sequence: number, awaitsAcks: boolean): boolean {
    return sequence >= this.trackedFrom && !this.needs(sequence, awaitsAcks);
  }

  /** The lowest sequence that the consumer may still need. */
  get firstNeeded(): number {
    let first = this.floorStream + 1;
    for (const sequence of this.exceeded.keys()) {
      first = Math.min(first, sequence);
    }
    return first;
  }

  // --- ordering per key

  /** The last change of filter, until the consumer has finished all messages that it concerns. */
  get filterChange(): FilterChange | null {
    const change = this.order?.filterChange ?? null;
    const isPassed =
      change !== null &&
      change.deliveredConsumer !== this.deliveredConsumer &&
      change.from <= this.floorStream + 1 &&
      change.delivered.nextPresent(this.floorStream + 1) < 0;
    return isPassed ? null : change;
  }

  orderByKey(): OrderState {
    this.order ??= new OrderState();
    return this.order;
  }

  /** Passes over consecutive messages without delivering them, because their key is busy. */
  addToBacklog(first: number, count = 1): void {
    const order = this.orderByKey();
    const last = first + count - 1;
    if (count === 1) {
      order.backlogged.add(first);
    } else {
      order.backlogged.addRange(first, last);
    }
    order.lastBacklogged = Math.max(order.lastBacklogged, last);
    this.recorder?.backlogged(first, count);
  }

  /**
   * Adds those of the `passed` jobs to the backlog that are neither pending nor given up, and
   * lowers the ack floor to them. Returns whether there are any. This is not recorded, so the
   * caller must write a snapshot.
   */
  goBackFor(passed: SequenceSet): boolean {
    const { pending } = this;
    // A reset may have moved the consumer back since the jobs were found.
    passed.removeRange(this.nextInStream, Number.MAX_SAFE_INTEGER);
    for (let index = pending.first(); index !== -1; index = pending.after(index)) {
      passed.remove(pending.sequence(index));
    }
    for (const sequence of this.exceeded.keys()) {
      passed.remove(sequence);
    }
    if (passed.size === 0) {
      return false;
    }
    const order = this.orderByKey();
    passed.eachRun((first, last) => {
      order.backlogged.addRange(first, last);
      order.lastBacklogged = Math.max(order.lastBacklogged, last);
      return true;
    });
    this.floorStream = Math.min(this.floorStream, passed.nextPresent(0) - 1);
    return true;
  }

  /**
   * Undoes `goBackFor` once the backlog is empty and the pending messages were delivered in
   * sequence order. The caller must write a snapshot.
   */
  endBacklog(): void {
    this.floorConsumer = this.exactFloorConsumer;
    this.order = null;
  }

  /**
   * Drops a message that the stream has removed, and returns whether it was backlogged. Like a
   * purge, this is not recorded.
   */
  dropBacklogged(sequence: number): boolean {
    const { order } = this;
    if (order === null || !order.backlogged.remove(sequence)) {
      return false;
    }
    this.#raiseOrderedFloor(order);
    return true;
  }

  /** Drops a backlogged message that no longer matches the filter. */
  skipBacklogged(sequence: number): void {
    if (this.dropBacklogged(sequence)) {
      this.recorder?.orderChanged("skipBacklogged", sequence);
    }
  }

  /** Makes a pending or exceeded message undelivered again. */
  returnToBacklog(sequence: number): void {
    const index = this.pending.find(sequence);
    if (index === -1 && !this.exceeded.delete(sequence)) {
      return;
    }
    const order = this.orderByKey();
    order.backlogged.add(sequence);
    order.filterChange?.delivered.remove(sequence);
    if (index === -1) {
      this.#left(sequence);
    } else {
      this.#remove(index);
    }
    this.recorder?.orderChanged("returnToBacklog", sequence);
  }

  /** Gives up on a pending message and blocks its key. The ack floor stays below it. */
  block(sequence: number): void {
    const index = this.pending.find(sequence);
    if (index !== -1) {
      this.orderByKey().blocked.add(this.#exceed(index));
      this.recorder?.orderChanged("block", sequence);
    }
  }

  /** Turns a blocked message into an ordinary exceeded one. Returns false if it was not blocked. */
  unblock(sequence: number): boolean {
    if (!this.order?.blocked.has(sequence)) {
      return false;
    }
    this.#left(sequence);
    this.recorder?.orderChanged("unblock", sequence);
    return true;
  }

  /**
   * Updates the state of an ordered consumer after a message has stopped being pending, blocked or
   * exceeded.
   */
  #left(sequence: number): void {
    const { order } = this;
    if (order !== null) {
      if (order.blocked.size > 0) {
        order.blocked.remove(sequence);
      }
      this.#raiseOrderedFloor(order);
      order.listener?.onLeft(sequence);
    }
  }

  /**
   * Raises the ack floor to just below the first message that is pending, backlogged or blocked.
   */
  #raiseOrderedFloor(order: OrderState): void {
    const { pending, floorStream } = this;
    const first = pending.first();
    if (first === -1) {
      this.floorConsumer = this.deliveredConsumer;
    }
    const highest = first === -1 ? this.deliveredStream : pending.sequence(first) - 1;
    if (highest > floorStream) {
      this.floorStream = Math.min(highest, order.firstFrom(floorStream + 1) - 1);
      if (this.#isAudited) {
        this.#auditFloor(floorStream, this.floorStream);
      }
    }
  }

  /**
   * Checks one step of the ack floor. Messages below the former floor are ignored, because a
   * client's backup may list any message as pending.
   */
  #auditFloor(former: number, floor: number): void {
    const { pending, order } = this;
    const next = pending.firstFrom(former + 1);
    assert(next === -1 || pending.sequence(next) > floor, "the ack floor passes a pending message");
    assert(
      order === null || order.firstFrom(former + 1) > floor,
      "the ack floor passes a backlogged or blocked message",
    );
  }

  /**
   * Drops the pending messages below `first` in bulk, if the ack floor would follow them one by
   * one.
   */
  #dropFromFloor(first: number): void {
    const { pending } = this;
    const head = pending.first();
    if (
      this.order !== null ||
      head === -1 ||
      pending.consumerSequence(head) !== this.floorConsumer + 1 ||
      pending.sequence(head) >= first
    ) {
      return;
    }
    this.redelivery.removeUpTo(first - 1);
    const next = pending.first();
    if (next === -1) {
      this.redelivery.clear();
    }
    this.floorConsumer = next === -1 ? this.deliveredConsumer : pending.consumerSequence(next) - 1;
    this.floorStream = next === -1 ? this.deliveredStream : pending.sequence(next) - 1;
  }

  #dropExceeded(first: number, last: number): void {
    for (const sequence of this.exceeded.keys()) {
      if (sequence >= first && sequence <= last) {
        this.exceeded.delete(sequence);
        this.#left(sequence);
      }
    }
  }

  #remove(index: number): void {
    const { pending, floorStream } = this;
    const sequence = pending.sequence(index);
    const consumerSequence = pending.consumerSequence(index);
    const isAtFloor = consumerSequence === this.floorConsumer + 1;
    this.redelivery.forget(index);
    pending.remove(index);
    if (this.order !== null) {
      this.#left(sequence);
    } else if (pending.size === 0) {
      this.redelivery.clear();
      this.floorConsumer = this.deliveredConsumer;
      this.floorStream = this.deliveredStream;
    } else if (isAtFloor) {
      // With ack policy "all", the floor takes the consumer sequence of an acknowledged redelivery,
      // so earlier messages may still be pending.
      const next = pending.first();
      if (pending.sequence(next) > sequence) {
        this.floorConsumer = pending.consumerSequence(next) - 1;
        this.floorStream = pending.sequence(next) - 1;
      }
    }
    if (this.#isAudited) {
      this.#auditFloor(floorStream, this.floorStream);
    }
  }
}
