// Encodes a consumer's ledger as a snapshot. Times are written as wall time and read back as
// elapsed time. If the clock was set back in between, ack waits get longer, because elapsed time is
// never negative.
//
//   snapshot   version, wall time, resume, delivered (2), floor (2),
//              pending count, then for each: sequence delta, consumer sequence delta, age,
//                deliveries
//              exceeded count, then for each: sequence, deliveries
//              in version 2, for ordering per key: last backlogged sequence, set of backlogged
//                sequences, set of blocked ones
//              last sequence before `trackedFrom`, which releases before 1.10 omit and ignore
//              the last change of filter, if a fair consumer has one; release 2.0 ignores it
//
// All numbers are varints. Decoding validates its input, because a journal may be corrupt.

import { atOnce, type Gradual } from "../../../base/gradual.ts";
import { SequenceSet } from "../../../base/sequence-set.ts";
import { VarintReader } from "../../../formats/varint-reader.ts";
import { VarintWriter } from "../../../formats/varint-writer.ts";
import { type Pending, stepPending } from "../ack/pending.ts";
import type { ConsumerLedger } from "./consumer-ledger.ts";
import { dumpFilterChange, loadFilterChange, OrderState } from "./order-state.ts";

const snapshotVersion = 1;
/** The version for a ledger with an `OrderState`. */
const orderedVersion = 2;

/**
 * A little more than the size of a pending message in a snapshot, if it is up to 17 minutes old and
 * near the previous one.
 */
const usualEntryBytes = 7;

export interface StateClock {
  /** The current time on the clock that the ledger uses. */
  readonly now: number;
  readonly wallMillis: number;
}

/**
 * The times of a consumer's last delivery and acknowledgement on a `StateClock`, or 0 if there was
 * none.
 */
export interface ConsumerActivity {
  lastDelivered: number;
  lastAcknowledged: number;
}

export interface SnapshotDeps extends StateClock {
  /** The stream's highest durable ticket. */
  readonly streamDurable: number;
}

/**
 * Encodes a snapshot. Up to sequence `resume`, only the last message of each subject is delivered;
 * it is 0 if that does not apply.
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

function writeTail(writer: VarintWriter, ledger: ConsumerLedger): void {
  const { exceeded, order, trackedFrom, filterChange } = ledger;
  writer.number(exceeded.size);
  for (const [exceededSequence, deliveries] of exceeded) {
    writer.number(exceededSequence);
    writer.number(deliveries);
  }
  if (order !== null) {
    writer.number(order.lastBacklogged);
    for (const bytes of [order.backlogged.dump(), order.blocked.dump()]) {
      writer.range(bytes, 0, bytes.length);
    }
  }
  writer.number(trackedFrom - 1);
  if (filterChange !== null) {
    const bytes = dumpFilterChange(filterChange);
    writer.range(bytes, 0, bytes.length);
  }
}

/**
 * The messages of one batch have equal entries, which are copied instead of being encoded again.
 */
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

/**
 * Has the effect of writing and reading a snapshot, in steps. Entries may be removed between them,
 * but not added.
 */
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

/**
 * `savedAt` is the time of the snapshot on the ledger's clock. Returns false if an entry is
 * invalid.
 */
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
 * Loads a snapshot into a new ledger that has no recorder, and returns `resume`. Returns null if
 * the snapshot is invalid, which leaves the ledger in an undefined state.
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
    const lastBacklogged = reader.number();
    const backlogged = SequenceSet.load(reader.range());
    const blocked = SequenceSet.load(reader.range());
    if (backlogged === null || blocked === null) {
      return null;
    }
    ledger.order = new OrderState(backlogged, blocked, lastBacklogged);
  }
  // In every release, a consumer that skips messages moves its ack floor past them.
  ledger.trackedFrom = (reader.isAtEnd ? ledger.floorStream : reader.number()) + 1;
  if (ledger.order !== null && !reader.isAtEnd) {
    ledger.order.filterChange = loadFilterChange(reader.range());
  }
  return reader.isBroken ? null : resume;
}
