// Applies the Raft snapshot and log of a nats-server consumer to the state in its `o.dat`, as
// nats-server does when it starts. nats-server writes that file in the background, so after a kill
// the latest deliveries and acknowledgements are only in the log.

import { bigNanosPerMilli } from "../../base/time-units.ts";
import { readConsumerState } from "../backup/consumer-record.ts";
import type { FieldReader } from "../backup/field-reader.ts";
import { stateStartingAt } from "../backup/nats-consumers.ts";
import type { ConsumerConfig } from "../consumer/config/consumer-config.ts";
import type { BackedUpPending, ConsumerBackup } from "../consumer/state/consumer-backup.ts";
import { fieldsOf, UnreadableFileError } from "./import-problem.ts";

/** The first byte of a log entry. */
const operation = {
  delivery: 7,
  ack: 8,
  skip: 10,
  addPullRequest: 12,
  removePullRequest: 13,
  reset: 18,
} as const;

type Settings = Pick<ConsumerConfig, "ackPolicy" | "maxDeliver">;

/**
 * Entries that the stored state already reflects change nothing. The methods throw
 * UnreadableFileError for a malformed entry.
 */
export class ConsumerReplay {
  readonly #config: Settings;
  readonly #stored: ConsumerBackup | null;
  #deliveredConsumer = 0;
  #deliveredStream = 0;
  #floorConsumer = 0;
  #floorStream = 0;
  /** By stream sequence, in ascending order. */
  #pending: Map<number, BackedUpPending> = new Map();
  #redelivered: Map<number, number> = new Map();

  constructor(config: Settings, stored: ConsumerBackup | null) {
    this.#config = config;
    this.#stored = stored;
    this.#replace(stored ?? stateStartingAt(0));
  }

  /** Null if the consumer has not chosen its start position yet. */
  get state(): ConsumerBackup | null {
    return this.#stored === null && this.#deliveredStream === 0
      ? null
      : {
          deliveredConsumer: this.#deliveredConsumer,
          deliveredStream: this.#deliveredStream,
          floorConsumer: this.#floorConsumer,
          floorStream: this.#floorStream,
          pending: [...this.#pending.values()],
          redelivered: this.#redelivered,
        };
  }

  /** Ignores a snapshot that is older than the current state. */
  applySnapshot(bytes: Uint8Array): void {
    const state = readConsumerState(fieldsOf(bytes, "a snapshot"));
    if (
      state.deliveredConsumer >= this.#deliveredConsumer &&
      state.floorStream >= this.#floorStream
    ) {
      this.#replace(state);
    }
  }

  applyEntry(bytes: Uint8Array): void {
    const reader = fieldsOf(bytes, "an entry");
    const code = reader.byte();
    if (code === operation.delivery) {
      this.#deliver(reader);
    } else if (code === operation.ack) {
      reader.number();
      this.#acknowledge(reader.number());
    } else if (code === operation.skip) {
      this.#advance(0, reader.fixed(8) - 1);
    } else if (code === operation.reset) {
      this.#replace(stateStartingAt(reader.fixed(8)));
    } else if (code !== operation.addPullRequest && code !== operation.removePullRequest) {
      throw new UnreadableFileError(`an entry has the unknown kind ${code}`);
    }
  }

  #replace(state: ConsumerBackup): void {
    const pending = state.pending.toSorted((one, other) => one.sequence - other.sequence);
    this.#deliveredConsumer = state.deliveredConsumer;
    this.#deliveredStream = state.deliveredStream;
    this.#floorConsumer = state.floorConsumer;
    this.#floorStream = state.floorStream;
    this.#pending = new Map(pending.map((one) => [one.sequence, one]));
    this.#redelivered = new Map(state.redelivered);
  }

  #deliver(reader: FieldReader): void {
    const { ackPolicy, maxDeliver } = this.#config;
    const [consumerSequence, sequence, count] = [reader.number(), reader.number(), reader.number()];
    const timeMillis = Math.max(0, Number(reader.signed() / bigNanosPerMilli));
    if (consumerSequence <= this.#floorConsumer) {
      return;
    }
    const earlier = this.#pending.get(sequence);
    if (ackPolicy !== "none" && (earlier !== undefined || sequence > this.#deliveredStream)) {
      this.#pending.set(sequence, { sequence, consumerSequence, ...earlier, timeMillis });
    }
    this.#advance(consumerSequence, sequence);
    if (count > 1) {
      this.#redelivered.set(sequence, Math.max(count - 1, this.#redelivered.get(sequence) ?? 0));
    }
    if (maxDeliver > 0 && count > maxDeliver) {
      this.#pending.delete(sequence);
    }
  }

  #advance(consumerSequence: number, sequence: number): void {
    this.#deliveredConsumer = Math.max(this.#deliveredConsumer, consumerSequence);
    this.#deliveredStream = Math.max(this.#deliveredStream, sequence);
    if (this.#config.ackPolicy === "none") {
      this.#raiseFloor();
    }
  }

  #acknowledge(sequence: number): void {
    this.#redelivered.delete(sequence);
    if (!this.#pending.delete(sequence)) {
      return;
    }
    for (const earlier of this.#config.ackPolicy === "explicit" ? [] : this.#pending.keys()) {
      if (earlier > sequence) {
        break;
      }
      this.#pending.delete(earlier);
      this.#redelivered.delete(earlier);
    }
    this.#raiseFloor();
  }

  /** Moves the ack floor to just before the first unacknowledged message. */
  #raiseFloor(): void {
    const [first] = this.#pending.values();
    const nextConsumer = first?.consumerSequence ?? this.#deliveredConsumer + 1;
    const nextStream = first?.sequence ?? this.#deliveredStream + 1;
    this.#floorConsumer = Math.max(this.#floorConsumer, nextConsumer - 1);
    this.#floorStream = Math.max(this.#floorStream, nextStream - 1);
  }
}
