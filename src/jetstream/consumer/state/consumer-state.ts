// Encodes a consumer's ledger as a snapshot and the changes since. Times are written as wall time and read back as elapsed time.
// If the clock was set back in between, ack waits get longer, because elapsed time is never negative.
//
//   snapshot   version, wall time, resume, delivered (2), floor (2),
//              pending count, then for each: sequence delta, consumer sequence delta, age, deliveries
//              exceeded count, then for each: sequence, deliveries
//              in version 2, for ordering per key: last held-back sequence, set of held-back sequences, set of blocked ones
//   changes    a series of operations; 0x80 + n means "delivered the sequence n after the previous one"
//
// All numbers are varints. Decoding validates its input, because a journal may be corrupt.

import { atOnce, type Gradual } from "../../../base/gradual.ts";
import { SequenceSet } from "../../../base/sequence-set.ts";
import { VarintReader } from "../../../formats/varint-reader.ts";
import { VarintWriter } from "../../../formats/varint-writer.ts";
import { type Pending, stepPending } from "../ack/pending.ts";
import type { ConsumerLedger, LedgerRecorder, OrderChange } from "./consumer-ledger.ts";
import { OrderState } from "./order-state.ts";

const snapshotVersion = 1;
/** Only consumers with ordering per key use this version, so that a server without that feature cannot serve them. */
const orderedVersion = 2;

const operation = {
  delivered: 1,
  redelivered: 2,
  acknowledged: 3,
  acknowledgedAll: 4,
  exceeded: 5,
  forgotten: 6,
  waitsFrom: 7,
  time: 8,
  moved: 9,
  heldBack: 32,
  block: 33,
  unblock: 34,
  holdBackAgain: 35,
  skipHeldBack: 36,
} as const;

const orderChanges: readonly OrderChange[] = ["block", "unblock", "holdBackAgain", "skipHeldBack"];

const shortDelivery = 0x80;
const longestShort = 0x7f;
/** The number 1 as a signed varint. */
const signedOne = 2;
/** Deliveries within this many milliseconds share one timestamp. */
const timeGrainMillis = 50;
const keptChangeBytes = 4096;
/** A little more than the size of a pending message in a snapshot, if it is up to 17 minutes old and near the previous one. */
const usualEntryBytes = 7;

export interface StateClock {
  /** The current time on the clock that the ledger uses. */
  readonly now: number;
  readonly wallMillis: number;
}

/** The times of a consumer's last delivery and acknowledgement on a `StateClock`, or 0 if there was none. */
export interface ConsumerActivity {
  lastDelivered: number;
  lastAcknowledged: number;
}

export interface SnapshotDeps extends StateClock {
  /** The stream's highest durable ticket. */
  readonly streamDurable: number;
}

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
  #hasMoved = false;
  /** If true, the next delivery is written with its absolute sequence. */
  #hasJumped = false;
  readonly #isReplicated: boolean;
  /** Removals that are not durable in the stream yet, in ticket order. */
  #removed: RemovedMessage[] = [];
  /** Consecutive held-back sequences that are not written yet. */
  #runFirst = 0;
  #runLength = 0;

  /** A replica may apply a purge before a delivery that the leader made before it, so replicated deliveries are never relative. */
  constructor(ledger: ConsumerLedger, clock: SnapshotDeps, isReplicated = false) {
    this.#isReplicated = isReplicated;
    this.#ledger = ledger;
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#changes.length === 0 && !this.#hasMoved && this.#runLength === 0;
  }

  get length(): number {
    return this.#changes.length;
  }

  /** Returns the changes since the last call. The bytes are valid until the next change. */
  take(): Uint8Array {
    const changes = this.#changes;
    this.#writeRun();
    if (this.#hasMoved) {
      const { deliveredConsumer, deliveredStream, floorConsumer, floorStream } = this.#ledger;
      changes.byte(operation.moved);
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
    this.#hasMoved = false;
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
   * Holds a removal back until it is durable in the stream. Otherwise the record could become durable first, and after a crash
   * the consumer would skip a message that still exists. Until then, recovery relies on checking the stream.
   */
  removed(sequence: number, ticket: number): void {
    this.#notify();
    this.#removed.push({ sequence, ticket });
  }

  /** Writes the removals that have become durable as acknowledgements, ahead of any later change. */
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

  moved(): void {
    this.#notify();
    this.#hasMoved = true;
  }

  jumped(): void {
    this.#hasJumped = true;
  }

  heldBack(first: number, count: number): void {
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
      this.#write(operation.heldBack, this.#runFirst);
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

/**
 * Encodes a snapshot. Up to sequence `resume`, only the last message of each subject is delivered; it is 0 if that does not
 * apply.
 */
export function snapshotOf(
  ledger: ConsumerLedger,
  clock: StateClock,
  resume: number,
  pending: Pending = ledger.pending,
): Uint8Array {
  const writer = new VarintWriter();
  writeSnapshot(writer, ledger, clock, resume, pending);
  return writer.bytes;
}

/** Like `snapshotOf`, but appends to a writer. */
export function writeSnapshot(
  writer: VarintWriter,
  ledger: ConsumerLedger,
  clock: StateClock,
  resume: number,
  pending: Pending = ledger.pending,
): void {
  atOnce(writeSnapshotInSteps(writer, ledger, clock, resume, pending));
}

/** The ledger must not change between the steps. */
export function* writeSnapshotInSteps(
  writer: VarintWriter,
  ledger: ConsumerLedger,
  clock: StateClock,
  resume: number,
  pending: Pending = ledger.pending,
): Gradual<void> {
  writeHead(writer, ledger, clock, resume);
  yield* writePending(writer, pending, clock.now);
  writeTail(writer, ledger);
}

/** Encodes a snapshot of the ledger as it is now, in steps between which the ledger may change. */
export class SnapshotEncoder implements Disposable {
  readonly #writer: VarintWriter = new VarintWriter();
  readonly #tail: VarintWriter = new VarintWriter();
  readonly #source: Pending;
  readonly #frozen: Pending;
  readonly #steps: Gradual<void>;

  constructor(ledger: ConsumerLedger, clock: StateClock, resume: number) {
    this.#source = ledger.pending;
    this.#frozen = ledger.pending.freeze();
    writeHead(this.#writer, ledger, clock, resume);
    writeTail(this.#tail, ledger);
    this.#steps = writePending(this.#writer, this.#frozen, clock.now);
  }

  /** Returns null until the last step, which returns the snapshot. */
  step(): Uint8Array | null {
    if (this.#steps.next().done !== true) {
      return null;
    }
    this[Symbol.dispose]();
    this.#writer.append(this.#tail.bytes);
    return this.#writer.bytes;
  }

  [Symbol.dispose](): void {
    this.#source.release(this.#frozen);
  }
}

function writeHead(
  writer: VarintWriter,
  ledger: ConsumerLedger,
  clock: StateClock,
  resume: number,
): void {
  writer.byte(ledger.order === null ? snapshotVersion : orderedVersion);
  writer.number(Math.max(0, Math.round(clock.wallMillis)));
  writer.number(resume);
  writer.number(ledger.deliveredConsumer);
  writer.number(ledger.deliveredStream);
  writer.number(ledger.floorConsumer);
  writer.number(ledger.floorStream);
}

function writeTail(writer: VarintWriter, { exceeded, order }: ConsumerLedger): void {
  writer.number(exceeded.size);
  for (const [exceededSequence, deliveries] of exceeded) {
    writer.number(exceededSequence);
    writer.number(deliveries);
  }
  if (order !== null) {
    writer.number(order.lastHeldBack);
    for (const bytes of [order.heldBack.dump(), order.blocked.dump()]) {
      writer.range(bytes, 0, bytes.length);
    }
  }
}

/** The messages of one batch have equal entries, which are copied instead of being encoded again. */
function* writePending(writer: VarintWriter, pending: Pending, now: number): Gradual<void> {
  writer.number(pending.size);
  writer.reserve(pending.size * usualEntryBytes);
  let sequence = 0;
  let consumerSequence = 0;
  let stepEnd = pending.first() + stepPending;
  for (let index = pending.first(); index !== -1; index = pending.after(index)) {
    if (index >= stepEnd) {
      stepEnd = index + stepPending;
      yield;
    }
    const start = writer.length;
    const step = pending.sequence(index) - sequence;
    const consumerStep = pending.consumerSequence(index) - consumerSequence;
    writer.number(step);
    writer.signed(consumerStep);
    writer.signed(Math.round(now - pending.time(index)));
    writer.number(pending.deliveries(index));
    const copies = step === 1 && consumerStep === 1 ? pending.rangeAfter(index, stepPending) : 0;
    writer.repeatFrom(start, copies);
    index += copies;
    sequence += step + copies;
    consumerSequence += consumerStep + copies;
  }
}

/** First deliveries whose times ascend need no entry in the redelivery heap. */
function isDueInOrder(
  deliveries: number,
  time: number,
  previousTime: number,
  now: number,
): boolean {
  return deliveries === 1 && time >= previousTime && time <= now;
}

/** Has the effect of writing and reading a snapshot, in steps. Entries may be removed between them, but not added. */
export function* copyPending(from: Pending, into: Pending, now: number): Gradual<void> {
  let inOrderTime = Number.NEGATIVE_INFINITY;
  into.reserve(from.size);
  for (let index = from.first(); index !== -1; index = from.after(index)) {
    const time = from.time(index);
    const deliveries = from.deliveries(index);
    const isInOrder = isDueInOrder(deliveries, time, inOrderTime, now);
    inOrderTime = isInOrder ? time : inOrderTime;
    into.setOwnDue(
      into.add(from.sequence(index), from.consumerSequence(index), time, deliveries),
      !isInOrder,
    );
    if (into.size % stepPending === 0) {
      yield;
    }
  }
}

/** `savedAt` is the time of the snapshot on the ledger's clock. Returns false if an entry is invalid. */
function* readPending(reader: VarintReader, pending: Pending, savedAt: number): Gradual<boolean> {
  let sequence = 0;
  let consumerSequence = 0;
  let inOrderTime = Number.NEGATIVE_INFINITY;
  const count = reader.number();
  // An entry takes at least four bytes.
  pending.reserve(Math.min(count, Math.floor(reader.bytesLeft / 4)));
  let stepEnd = stepPending;
  for (let left = count; left > 0; left--) {
    if (pending.size >= stepEnd) {
      stepEnd = pending.size + stepPending;
      yield;
    }
    const start = reader.offset;
    const step = reader.number();
    const consumerStep = reader.signed();
    const time = savedAt - reader.signed();
    const deliveries = reader.number();
    if (reader.isBroken || step === 0) {
      return false;
    }
    sequence += step;
    consumerSequence += consumerStep;
    const isInOrder = isDueInOrder(deliveries, time, inOrderTime, savedAt);
    inOrderTime = isInOrder ? time : inOrderTime;
    pending.setOwnDue(pending.add(sequence, consumerSequence, time, deliveries), !isInOrder);
    if (isInOrder && step === 1 && consumerStep === 1) {
      const copies = reader.skipRepeats(start, Math.min(left - 1, stepPending));
      pending.addRange(sequence + 1, consumerSequence + 1, copies, time);
      sequence += copies;
      consumerSequence += copies;
      left -= copies;
    }
  }
  return true;
}

/**
 * Loads a snapshot into a new ledger that has no recorder, and returns `resume`. Returns null if the snapshot is invalid, which
 * leaves the ledger in an undefined state.
 */
export function readSnapshot(
  ledger: ConsumerLedger,
  snapshot: Uint8Array,
  clock: StateClock,
): number | null {
  return atOnce(readSnapshotInSteps(ledger, snapshot, clock));
}

export function* readSnapshotInSteps(
  ledger: ConsumerLedger,
  snapshot: Uint8Array,
  clock: StateClock,
): Gradual<number | null> {
  const reader = new VarintReader(snapshot);
  const version = reader.byte();
  if (version !== snapshotVersion && version !== orderedVersion) {
    return null;
  }
  const gone = Math.max(0, clock.wallMillis - reader.number());
  const resume = reader.number();
  ledger.deliveredConsumer = reader.number();
  ledger.deliveredStream = reader.number();
  ledger.floorConsumer = reader.number();
  ledger.floorStream = reader.number();
  if (!(yield* readPending(reader, ledger.pending, clock.now - gone))) {
    return null;
  }
  for (let left = reader.number(); left > 0 && !reader.isBroken; left--) {
    ledger.exceeded.set(reader.number(), reader.number());
  }
  if (version === orderedVersion) {
    const lastHeldBack = reader.number();
    const heldBack = SequenceSet.load(reader.range());
    const blocked = SequenceSet.load(reader.range());
    if (heldBack === null || blocked === null) {
      return null;
    }
    ledger.order = new OrderState(heldBack, blocked, lastHeldBack);
  }
  return reader.isBroken ? null : resume;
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
 * `isReplicated` means that the changes come from a stream's Raft log. The leader keeps delivering while a removal waits for its
 * commit, so a change may concern a message that an earlier entry has removed. Such a delivery only uses up a consumer sequence.
 */
export class Replay {
  readonly #ledger: ConsumerLedger;
  readonly #clock: StateClock;
  readonly #isReplicated: boolean;
  readonly #activity: ConsumerActivity;
  #time = 0;
  #lastAcknowledged = 0;
  /** The deliveries of this many sequences after the ledger's last one have been read. They are applied as one range. */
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

  /** A replica times nothing. This keeps later changes of the entries out of its redelivery heap. */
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
      case operation.moved:
        return this.#move(value, reader);
      default:
        return code >= operation.heldBack
          ? this.#applyToOrder(code, value, reader)
          : this.#applyToPending(code, ledger.pending.find(value), reader);
    }
  }

  #applyToOrder(code: number, sequence: number, reader: VarintReader): boolean {
    const ledger = this.#ledger;
    if (ledger.order === null) {
      return false;
    }
    if (code !== operation.heldBack) {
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
      ledger.holdBack(first, sequence + count - first);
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
    if (sequence <= ledger.deliveredStream && !ledger.order?.heldBack.has(sequence)) {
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
