// Encodes a replica's consumers as they were at one log index, over several turns. A consumer that
// is about to change is encoded first, or frozen if it has many pending messages.

import { VarintReader } from "../../formats/varint-reader.ts";
import type { VarintWriter } from "../../formats/varint-writer.ts";
import { stepPending } from "../consumer/ack/pending.ts";
import {
  SnapshotEncoder,
  type StateClock,
  writeSnapshot,
} from "../consumer/state/consumer-state.ts";
import type { ChangeWatcher, ConsumerReplica } from "./consumer-replica.ts";
import { beginConsumerEntry } from "./log/consumer-recorder.ts";
import { consumerChange } from "./log/entry-layout.ts";

/** The consumers that one step encodes. */
const stepConsumers = 256;

const noBytes: Uint8Array = new Uint8Array(0);

interface LargeConsumer {
  readonly name: string;
  readonly encoder: SnapshotEncoder;
}

export class ConsumerCapture implements ChangeWatcher, Disposable {
  /** Gets the entries that recreate the consumers, each as a range. */
  readonly #writer: VarintWriter;
  readonly #watchers: Set<ChangeWatcher>;
  readonly #clock: StateClock;
  readonly #unwritten: Set<ConsumerReplica>;
  readonly #order: Iterator<ConsumerReplica, undefined>;
  /** The consumers whose configuration is written, but not yet their state. */
  readonly #large: LargeConsumer[] = [];

  constructor(
    consumers: Iterable<ConsumerReplica>,
    watchers: Set<ChangeWatcher>,
    { now, wallMillis }: StateClock,
    writer: VarintWriter,
  ) {
    this.#writer = writer;
    this.#watchers = watchers.add(this);
    this.#clock = { now, wallMillis };
    this.#unwritten = new Set(consumers);
    this.#order = this.#unwritten.values();
  }

  /** Returns whether consumers remain. */
  step(): boolean {
    const large = this.#large.at(-1);
    if (large !== undefined) {
      const snapshot = large.encoder.step();
      if (snapshot !== null) {
        this.#large.pop();
        this.#writeState(large.name, (writer) => writer.append(snapshot));
      }
      return true;
    }
    for (let left = stepConsumers, pending = 0; left > 0 && pending <= stepPending; left--) {
      const { value } = this.#order.next();
      if (value === undefined) {
        this[Symbol.dispose]();
        return false;
      }
      pending += value.ledger.pending.size;
      this.beforeChange(value);
    }
    return true;
  }

  /**
   * Takes the entries out of the writer, and steps as needed. A step without output yields an empty
   * array, at which the caller may pause. Unlike a generator, it also ends the capture if it was
   * never read.
   */
  [Symbol.iterator](): Iterator<Uint8Array, undefined> {
    const entries = this.#entries();
    return {
      next: () => entries.next(),
      return: () => {
        this[Symbol.dispose]();
        return entries.return(undefined);
      },
    };
  }

  *#entries(): Generator<Uint8Array, undefined> {
    while (this.step() || this.#writer.length > 0) {
      const reader = new VarintReader(this.#writer.bytes);
      this.#writer.trim(0);
      if (reader.isAtEnd) {
        yield noBytes;
      }
      while (!reader.isAtEnd) {
        yield reader.range();
      }
    }
  }

  beforeChange(consumer: ConsumerReplica): void {
    const { name, configEntry, ledger, resume } = consumer;
    if (!this.#unwritten.delete(consumer) || configEntry === null) {
      return;
    }
    this.#writer.range(configEntry, 0, configEntry.length);
    if (ledger.pending.size > stepPending) {
      this.#large.push({ name, encoder: new SnapshotEncoder(ledger, this.#clock, resume) });
    } else {
      this.#writeState(name, (writer) => writeSnapshot(writer, ledger, this.#clock, resume));
    }
  }

  #writeState(name: string, write: (writer: VarintWriter) => void): void {
    const writer = this.#writer;
    const entry = writer.beginRange();
    beginConsumerEntry(writer, name, consumerChange.snapshot);
    const snapshot = writer.beginRange();
    write(writer);
    writer.endRange(snapshot);
    writer.endRange(entry);
  }

  [Symbol.dispose](): void {
    for (const { encoder } of this.#large.splice(0)) {
      encoder[Symbol.dispose]();
    }
    this.#unwritten.clear();
    this.#watchers.delete(this);
  }
}
