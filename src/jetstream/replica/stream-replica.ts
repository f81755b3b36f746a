// A stream that is led elsewhere, and its consumers: they change by the entries of their log, and by nothing else.

import type { StateClock } from "../consumer/state/consumer-state.ts";
import type { Stream } from "../stream/stream.ts";
import { entriesOf } from "./consumer-recorder.ts";
import { ConsumerReplica } from "./consumer-replica.ts";
import { consumerChange, entryKind } from "./entry-layout.ts";
import { type ConsumerEntry, readEntry } from "./entry-reader.ts";
import { originEntries } from "./entry-writer.ts";

export class StreamReplica {
  readonly stream: Stream;
  readonly consumers: Map<string, ConsumerReplica> = new Map();
  readonly clock: StateClock;
  #isLocalLeader = false;

  /** The stream must not run. */
  constructor(stream: Stream, clock: StateClock) {
    this.stream = stream;
    this.clock = clock;
  }

  /**
   * Entries come in order; `index` is their place in the log, from 1 on. From any place up to where the stream is, they may
   * come again: a consumer knows the last one that it has, and a stream finds it done. False: the bytes are no entry, or of a
   * later version, and the replica must not go on.
   */
  apply(index: number, bytes: Uint8Array): boolean {
    const entry = readEntry(bytes);
    if (entry === null) {
      return false;
    }
    if (entry.kind === "consumer") {
      return this.#applyToConsumer(index, entry);
    }
    this.stream.replay(entry);
    return true;
  }

  /** Whether the consumers run on this server, beside what the log says of them. */
  set isLocalLeader(isLocalLeader: boolean) {
    this.#isLocalLeader = isLocalLeader;
    for (const consumer of this.consumers.values()) {
      consumer.isLocalLeader = isLocalLeader;
    }
  }

  /** What makes another replica, which has the messages, what this one is: its consumers stand last. */
  entries(): readonly Uint8Array[] {
    return [...originEntries(this.stream), ...this.consumerEntries()];
  }

  consumerEntries(): readonly Uint8Array[] {
    const { clock } = this;
    return entriesOf(
      [...this.consumers].flatMap(([name, { config, createdNanos, ledger, resume }]) =>
        config === null ? [] : { name, config, createdNanos, ledger, clock, resume },
      ),
    );
  }

  /** The entries of another replica, or of this one before; that was at this place of the log. False: they are not whole. */
  take(entries: readonly Uint8Array[], index: number): boolean {
    const isOfConsumer = (entry: Uint8Array): boolean => entry[1] === entryKind.consumer;
    const others = entries.filter((entry) => !isOfConsumer(entry));
    return (
      others.every((entry) => this.apply(index, entry)) &&
      this.#takeConsumers(entries.filter(isOfConsumer), index)
    );
  }

  #takeConsumers(entries: readonly Uint8Array[], index: number): boolean {
    for (const consumer of this.consumers.values()) {
      consumer.stop();
    }
    this.consumers.clear();
    const isTaken = entries.every((bytes) => {
      const entry = readEntry(bytes);
      return entry?.kind === "consumer" && this.#change(0, entry);
    });
    for (const consumer of this.consumers.values()) {
      consumer.index = index;
    }
    return isTaken;
  }

  #applyToConsumer(index: number, entry: ConsumerEntry): boolean {
    const known = this.consumers.get(entry.name);
    return known !== undefined && index <= known.index ? true : this.#change(index, entry);
  }

  #change(index: number, { name, change, bytes }: ConsumerEntry): boolean {
    const known = this.consumers.get(name);
    if (change === consumerChange.ended) {
      known?.stop();
      this.consumers.delete(name);
      return true;
    }
    const consumer = known ?? new ConsumerReplica(this.stream, this.clock);
    consumer.isLocalLeader = this.#isLocalLeader;
    this.consumers.set(name, consumer);
    consumer.index = index;
    return consumer.apply(change, bytes);
  }
}
