// Encodes and replays the changes to a consumer's ledger since its snapshot, with numbers and times
// as in consumer-state.ts. They are a series of operations, in which 0x80 + n means "delivered the
// sequence n after the previous one".

import { VarintReader } from "../../../formats/varint-reader.ts";
import { VarintWriter } from "../../../formats/varint-writer.ts";
import type { ConsumerLedger, LedgerRecorder, OrderChange } from "./consumer-ledger.ts";
import type { ConsumerActivity, SnapshotDeps, StateClock } from "./consumer-state.ts";

const operation = {
  delivered: 1,
  redelivered: 2,
  acknowledged: 3,
  acknowledgedAll: 4,
  exceeded: 5,
  forgotten: 6,
  waitsFrom: 7,
  time: 8,
  advanced: 9,
  backlogged: 32,
  block: 33,
  unblock: 34,
  returnToBacklog: 35,
  skipBacklogged: 36,
} as const;

const orderChanges: readonly OrderChange[] = [
  "block",
  "unblock",
  "returnToBacklog",
  "skipBacklogged",
];

const shortDelivery = 0x80;
const longestShort = 0x7f;
/** The number 1 as a signed varint. */
const signedOne = 2;
/** Deliveries within this many milliseconds share one timestamp. */
const timeGrainMillis = 50;
const keptChangeBytes = 4096;

interface RemovedMessage {
  readonly sequence: number;
  readonly ticket: number;
}

/** Encodes the ledger's changes into a buffer, in order. */
export class ChangeWriter implements LedgerRecorder {
  /** Called before a change is recorded, if none is buffered. */
  onFirstChange: (() => void) | null = null;
  readonly #ledger: ConsumerLedger;
  readonly #clock: SnapshotDeps;
  readonly #changes: VarintWriter = new VarintWriter();
  #time = Number.NEGATIVE_INFINITY;
  #lastAcknowledged = 0;
  #hasAdvanced = false;
  /** If true, the next delivery is written with its absolute sequence. */
  #hasJumped = false;
  readonly #isReplicated: boolean;
  /** Removals that are not durable in the stream yet, in ticket order. */
  #removed: RemovedMessage[] = [];
  /** Consecutive backlogged sequences that are not written yet. */
  #runFirst = 0;
  #runLength = 0;

  /**
   * A replica may apply a purge before a delivery that the leader made before it, so replicated
   * deliveries are never relative.
   */
  constructor(ledger: ConsumerLedger, clock: SnapshotDeps, isReplicated = false) {
    this.#isReplicated = isReplicated;
    this.#ledger = ledger;
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#changes.length === 0 && !this.#hasAdvanced && this.#runLength === 0;
  }

  get length(): number {
    return this.#changes.length;
  }

  /** Returns the changes since the last call. The bytes are valid until the next change. */
  take(): Uint8Array {
    const changes = this.#changes;
    this.#writeRun();
    if (this.#hasAdvanced) {
      const { deliveredConsumer, deliveredStream, floorConsumer, floorStream } = this.#ledger;
      changes.byte(operation.advanced);
      changes.number(deliveredConsumer);
      changes.number(deliveredStream);
      changes.number(floorConsumer);
      changes.number(floorStream);
    }
    const { bytes } = changes;
    this.drop();
    return bytes;
  }

  drop(): void {
    if (this.#changes.length > keptChangeBytes) {
      this.#changes.trim(keptChangeBytes);
    } else {
      this.#changes.clear();
    }
    this.#time = Number.NEGATIVE_INFINITY;
    this.#lastAcknowledged = 0;
    this.#runLength = 0;
    this.#hasAdvanced = false;
  }

  delivered(sequence: number, previous: number, time: number): void {
    this.#beginChange();
    this.#writeTime(time);
    const step = this.#hasJumped || this.#isReplicated ? 0 : sequence - previous;
    this.#hasJumped = false;
    if (step > 0 && step <= longestShort) {
      this.#changes.byte(shortDelivery | step);
    } else {
      this.#changes.byte(operation.delivered);
      this.#changes.number(sequence);
    }
  }

  deliveredRange(first: number, count: number, previous: number, time: number): void {
    this.delivered(first, previous, time);
    if (!this.#isReplicated) {
      this.#changes.repeat(shortDelivery | 1, shortDelivery | 1, count - 1);
      return;
    }
    for (let sequence = first + 1; sequence < first + count; sequence++) {
      this.#write(operation.delivered, sequence);
    }
  }

  acknowledgedRange(first: number, count: number): void {
    this.acknowledged(first);
    this.#changes.repeat(operation.acknowledged, signedOne, 2 * (count - 1));
    this.#lastAcknowledged = first + count - 1;
  }

  redelivered(sequence: number, time: number): void {
    this.#beginChange();
    this.#writeTime(time);
    this.#write(operation.redelivered, sequence);
  }

  acknowledged(sequence: number): void {
    this.#beginChange();
    this.#changes.byte(operation.acknowledged);
    this.#changes.signed(sequence - this.#lastAcknowledged);
    this.#lastAcknowledged = sequence;
  }

  /**
   * Delays a removal until it is durable in the stream. Otherwise the record could become durable
   * first, and after a crash the consumer would skip a message that still exists. Until then,
   * recovery relies on checking the stream.
   */
  removed(sequence: number, ticket: number): void {
    this.#notify();
    this.#removed.push({ sequence, ticket });
  }

  /**
   * Writes the removals that have become durable as acknowledgements, ahead of any later change.
   */
  settle(): void {
    this.#writeRun();
    if (this.#removed.length > 0) {
      this.#writeDurableRemovals();
    }
  }

  #writeDurableRemovals(): void {
    const { streamDurable } = this.#clock;
    const isDue = ({ ticket }: RemovedMessage): boolean => ticket <= streamDurable;
    const due = this.#removed.filter(isDue);
    if (due.length > 0) {
      this.#removed = this.#removed.filter((removed) => !isDue(removed));
      for (const { sequence } of due) {
        this.acknowledged(sequence);
      }
    }
  }

  acknowledgedAll(sequence: number, consumerSequence: number): void {
    this.#beginChange();
    this.#write(operation.acknowledgedAll, sequence);
    this.#changes.number(consumerSequence);
  }

  exceeded(sequence: number): void {
    this.#beginChange();
    this.#write(operation.exceeded, sequence);
  }

  forgotten(sequence: number): void {
    this.#beginChange();
    this.#write(operation.forgotten, sequence);
  }

  waitsFrom(sequence: number, time: number): void {
    this.#beginChange();
    const { now } = this.#clock;
    this.#writeTime(now);
    this.#write(operation.waitsFrom, sequence);
    this.#changes.signed(Math.round(time - this.#time));
  }

  advanced(): void {
    this.#notify();
    this.#hasAdvanced = true;
  }

  jumped(): void {
    this.#hasJumped = true;
  }

  backlogged(first: number, count: number): void {
    this.#notify();
    if (this.#runLength === 0 || first !== this.#runFirst + this.#runLength) {
      this.#writeRun();
      this.#runFirst = first;
    }
    this.#runLength += count;
  }

  orderChanged(change: OrderChange, sequence: number): void {
    this.#beginChange();
    this.#write(operation[change], sequence);
  }

  #beginChange(): void {
    this.#notify();
    this.settle();
  }

  #notify(): void {
    if (this.onFirstChange !== null && this.isEmpty && this.#removed.length === 0) {
      this.onFirstChange();
    }
  }

  #writeRun(): void {
    if (this.#runLength > 0) {
      this.#write(operation.backlogged, this.#runFirst);
      this.#changes.number(this.#runLength);
      this.#runLength = 0;
    }
  }

  #write(code: number, sequence: number): void {
    this.#changes.byte(code);
    this.#changes.number(sequence);
  }

  #writeTime(time: number): void {
    if (Math.abs(time - this.#time) > timeGrainMillis) {
      this.#time = time;
      const { now, wallMillis } = this.#clock;
      this.#changes.byte(operation.time);
      this.#changes.number(Math.max(0, Math.round(wallMillis - now + time)));
    }
  }
}

const noChanges: Uint8Array = new Uint8Array(0);
const changeReader: VarintReader = new VarintReader(noChanges);

/** Applies the changes from an unreplicated consumer's journal. See `Replay.run`. */
export function replay(ledger: ConsumerLedger, changes: Uint8Array, clock: StateClock): boolean {
  return new Replay(ledger, clock, false, { lastDelivered: 0, lastAcknowledged: 0 }).run(changes);
}

/**
 * Applies recorded changes to one ledger.
 *
 * `isReplicated` means that the changes come from a stream's Raft log. The leader keeps delivering
 * while a removal waits for its commit, so a change may concern a message that an earlier entry has
 * removed. Such a delivery only uses up a consumer sequence.
 */
export class Replay {
  readonly #ledger: ConsumerLedger;
  readonly #clock: StateClock;
  readonly #isReplicated: boolean;
  readonly #activity: ConsumerActivity;
  #time = 0;
  #lastAcknowledged = 0;
  /**
   * The deliveries of this many sequences after the ledger's last one have been read. They are
   * applied as one range.
   */
  #unappliedDeliveries = 0;

  constructor(
    ledger: ConsumerLedger,
    clock: StateClock,
    isReplicated: boolean,
    activity: ConsumerActivity,
  ) {
    this.#activity = activity;
    this.#ledger = ledger;
    this.#clock = clock;
    this.#isReplicated = isReplicated;
  }

  /** Returns false at the first invalid change; the changes before it stay applied. */
  run(changes: Uint8Array): boolean {
    const { now } = this.#clock;
    const delivered = this.#ledger.deliveredConsumer;
    this.#time = now;
    this.#lastAcknowledged = 0;
    changeReader.open(changes);
    const isValid = this.#applyAll(changeReader, now);
    this.#applyDeliveries();
    changeReader.open(noChanges);
    if (this.#ledger.deliveredConsumer > delivered) {
      this.#activity.lastDelivered = now;
    }
    return isValid;
  }

  #applyAll(reader: VarintReader, now: number): boolean {
    while (!reader.isAtEnd) {
      const code = reader.byte();
      if (code === operation.acknowledged || code === operation.acknowledgedAll) {
        this.#activity.lastAcknowledged = now;
      }
      const isDone =
        code === operation.delivered || code >= shortDelivery
          ? this.#readDelivery(code, reader)
          : this.#apply(code, reader);
      if (!isDone || reader.isBroken) {
        return false;
      }
    }
    return true;
  }

  #readDelivery(code: number, reader: VarintReader): boolean {
    const last = this.#ledger.deliveredStream + this.#unappliedDeliveries;
    const sequence = code >= shortDelivery ? last + (code - shortDelivery) : reader.number();
    if (sequence === last + 1 && this.#ledger.order === null) {
      this.#unappliedDeliveries++;
      return true;
    }
    this.#applyDeliveries();
    return !reader.isBroken && this.#deliver(sequence);
  }

  #applyDeliveries(): void {
    const count = this.#unappliedDeliveries;
    if (count > 0) {
      const first = this.#ledger.deliveredStream + 1;
      this.#unappliedDeliveries = 0;
      this.#ledger.deliverRange(first, count, this.#time);
      this.#stopTiming(first, count);
    }
  }

  /**
   * A replica times nothing. This keeps later changes of the entries out of its redelivery heap.
   */
  #stopTiming(first: number, count: number): void {
    if (this.#isReplicated) {
      const { pending } = this.#ledger;
      const start = pending.find(first);
      for (let index = start; index < start + count; index++) {
        pending.setOwnDue(index, true);
      }
    }
  }

  /** Applies an acknowledgement, and those of consecutive sequences after it. */
  #acknowledge(reader: VarintReader): void {
    const ledger = this.#ledger;
    const start = reader.offset - 1;
    const distance = reader.signed();
    const first = this.#lastAcknowledged + distance;
    const count = distance === 1 ? 1 + reader.skipRepeats(start, reader.bytesLeft) : 1;
    this.#lastAcknowledged = first + count - 1;
    if (!(count > 1 && ledger.order === null && ledger.acknowledgeAtFloor(first, count))) {
      for (let offset = 0; offset < count; offset++) {
        ledger.acknowledge(first + offset);
      }
    }
  }

  #apply(code: number, reader: VarintReader): boolean {
    const ledger = this.#ledger;
    this.#applyDeliveries();
    if (code === operation.acknowledged) {
      this.#acknowledge(reader);
      return true;
    }
    const value = reader.number();
    if (reader.isBroken) {
      return false;
    }
    switch (code) {
      case operation.time:
        this.#time = this.#clock.now - Math.max(0, this.#clock.wallMillis - value);
        return true;
      case operation.acknowledgedAll:
        ledger.acknowledgeAll(value, reader.number());
        return true;
      case operation.forgotten:
        ledger.forget(value);
        return true;
      case operation.advanced:
        return this.#move(value, reader);
      default:
        return code >= operation.backlogged
          ? this.#applyToOrder(code, value, reader)
          : this.#applyToPending(code, ledger.pending.find(value), reader);
    }
  }

  #applyToOrder(code: number, sequence: number, reader: VarintReader): boolean {
    const ledger = this.#ledger;
    if (ledger.order === null) {
      return false;
    }
    if (code !== operation.backlogged) {
      const change = orderChanges.find((one) => operation[one] === code);
      if (change !== undefined) {
        ledger[change](sequence);
      }
      return change !== undefined;
    }
    const count = reader.number();
    if (!Number.isSafeInteger(sequence + count)) {
      return false;
    }
    // A replica may have applied a purge that the leader had not seen yet.
    const first = Math.max(sequence, ledger.deliveredStream + 1);
    if (first < sequence + count) {
      ledger.addToBacklog(first, sequence + count - first);
    }
    return true;
  }

  #applyToPending(code: number, index: number, reader: VarintReader): boolean {
    const ledger = this.#ledger;
    const delay = code === operation.waitsFrom ? reader.signed() : 0;
    if (reader.isBroken) {
      return false;
    }
    if (index === -1) {
      return code === operation.redelivered
        ? this.#deliverRemoved()
        : this.#isReplicated && (code === operation.exceeded || code === operation.waitsFrom);
    }
    switch (code) {
      case operation.redelivered:
        ledger.redeliver(index, this.#time);
        return true;
      case operation.exceeded:
        ledger.exceed(index);
        return true;
      case operation.waitsFrom:
        ledger.waitFrom(index, this.#time + delay);
        return true;
      default:
        return false;
    }
  }

  #deliver(sequence: number): boolean {
    const ledger = this.#ledger;
    if (sequence <= ledger.deliveredStream && !ledger.order?.backlogged.has(sequence)) {
      return this.#deliverRemoved();
    }
    ledger.deliver(sequence, this.#time);
    this.#stopTiming(sequence, 1);
    return true;
  }

  #deliverRemoved(): boolean {
    const ledger = this.#ledger;
    if (this.#isReplicated) {
      ledger.deliveredConsumer++;
      ledger.floorConsumer =
        ledger.pending.size === 0 ? ledger.deliveredConsumer : ledger.floorConsumer;
    }
    return this.#isReplicated;
  }

  #move(deliveredConsumer: number, reader: VarintReader): boolean {
    const ledger = this.#ledger;
    const deliveredStream = reader.number();
    const floorConsumer = reader.number();
    const floorStream = reader.number();
    if (reader.isBroken) {
      return false;
    }
    ledger.deliveredConsumer = deliveredConsumer;
    ledger.deliveredStream = deliveredStream;
    ledger.floorConsumer = floorConsumer;
    ledger.floorStream = floorStream;
    return true;
  }
}
