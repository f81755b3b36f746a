// Encodes a replica's consumers as they were at one log index, over several turns. A consumer that is about to change is encoded first.

import { VarintReader } from "../../formats/varint-reader.ts";
import type { VarintWriter } from "../../formats/varint-writer.ts";
import { type StateClock, writeSnapshot } from "../consumer/state/consumer-state.ts";
import { beginConsumerEntry } from "./consumer-recorder.ts";
import type { ChangeWatcher, ConsumerReplica } from "./consumer-replica.ts";
import { consumerChange } from "./entry-layout.ts";

/** The consumers that one step encodes. */
const stepConsumers = 256;

export class ConsumerCapture implements ChangeWatcher, Disposable {
  /** Gets the entries that recreate the consumers, each as a range. */
  readonly #writer: VarintWriter;
  readonly #watchers: Set<ChangeWatcher>;
  readonly #clock: StateClock;
  readonly #unwritten: Set<ConsumerReplica>;
  readonly #order: Iterator<ConsumerReplica, undefined>;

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
    for (let left = stepConsumers; left > 0; left--) {
      const { value } = this.#order.next();
      if (value === undefined) {
        this[Symbol.dispose]();
        return false;
      }
      this.beforeChange(value);
    }
    return true;
  }

  /** Takes the entries out of the writer, and steps as needed. Unlike a generator, it also ends the capture if it was never read. */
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
      while (!reader.isAtEnd) {
        yield reader.range();
      }
    }
  }

  beforeChange(consumer: ConsumerReplica): void {
    const writer = this.#writer;
    const { name, configEntry, ledger, resume } = consumer;
    if (this.#unwritten.delete(consumer) && configEntry !== null) {
      writer.range(configEntry, 0, configEntry.length);
      const entry = writer.beginRange();
      beginConsumerEntry(writer, name, consumerChange.moved);
      const snapshot = writer.beginRange();
      writeSnapshot(writer, ledger, this.#clock, resume);
      writer.endRange(snapshot);
      writer.endRange(entry);
    }
  }

  [Symbol.dispose](): void {
    this.#unwritten.clear();
    this.#watchers.delete(this);
  }
}
