// Encodes the changes of a stream's consumers as log entries. Each consumer's changes are buffered,
// and flushed before any entry that removes messages, so that the log keeps them in the order in
// which they happened.

import type { Gradual } from "../../../base/gradual.ts";
import { VarintWriter } from "../../../formats/varint-writer.ts";
import { encodeConsumerDescription } from "../../consumer/config/consumer-config-json.ts";
import { ChangeWriter } from "../../consumer/state/consumer-changes.ts";
import type { LedgerRecorder } from "../../consumer/state/consumer-ledger.ts";
import { snapshotOf, writeSnapshotInSteps } from "../../consumer/state/consumer-state.ts";
import type {
  ConsumerLog,
  LoggedConsumer,
  LoggedPart,
} from "../../consumer/state/consumer-store.ts";
import { mayRemove, type StreamEntry } from "../../stream/stream-entry.ts";
import { consumerChange, entryKind, entryVersion } from "./entry-layout.ts";

/** Calls `onDone` once all entries written so far are committed. */
export type WhenCommitted = (onDone: () => void, onLate?: () => void) => void;

/** Logs a consumer's ledger changes, which are valid only during the call. */
export type KeepLedger = (name: string, ledger: Uint8Array) => void;

export class ConsumerRecorder implements ConsumerLog {
  readonly #writer: VarintWriter = new VarintWriter();
  readonly #keep: (entry: Uint8Array) => void;
  readonly #whenCommitted: WhenCommitted;
  readonly #keepLedger: KeepLedger;
  readonly #changes: Map<string, ChangeWriter> = new Map();
  /** The consumers that may have buffered changes, so that a flush does not visit the idle ones. */
  readonly #changed: Set<string> = new Set();
  readonly #postponed: Set<() => void> = new Set();

  constructor(
    keep: (entry: Uint8Array) => void,
    keepLedger: KeepLedger,
    whenCommitted: WhenCommitted = (onDone): void => onDone(),
  ) {
    this.#keepLedger = keepLedger;
    this.#keep = keep;
    this.#whenCommitted = whenCommitted;
  }

  /** Whether there is a consumer of this name. */
  has(name: string): boolean {
    return this.#changes.has(name);
  }

  began(consumer: LoggedConsumer, logged: LoggedPart = "nothing"): LedgerRecorder {
    const { clock } = consumer;
    const changes = new ChangeWriter(
      consumer.ledger,
      {
        get now(): number {
          return clock.now;
        },
        get wallMillis(): number {
          return clock.wallMillis;
        },
        streamDurable: Number.POSITIVE_INFINITY,
      },
      true,
    );
    const { name } = consumer;
    changes.onFirstChange = (): void => void this.#changed.add(name);
    this.#changes.set(name, changes);
    if (logged === "nothing") {
      this.configured(consumer);
    }
    if (logged !== "everything") {
      this.writeSnapshot(consumer);
    }
    return changes;
  }

  writeSnapshot({ name, ledger, clock, resume }: LoggedConsumer): void {
    const changes = this.#changes.get(name);
    if (changes !== undefined) {
      changes.drop();
      this.#write(name, consumerChange.snapshot, snapshotOf(ledger, clock, resume));
    }
  }

  configured({ name, config, createdNanos }: LoggedConsumer): void {
    this.flush();
    const description = encodeConsumerDescription({ name, config, createdNanos });
    this.#write(name, consumerChange.configured, description);
  }

  ended(name: string): void {
    this.#changes.delete(name);
    this.#write(name, consumerChange.ended, noBytes);
  }

  turnEnded(): void {
    // The recorder's owner flushes it after every consumer has finished its turn.
  }

  /**
   * Drops all consumers and their buffered changes, because this server is no longer their leader.
   */
  forget(): void {
    this.#changes.clear();
    this.#changed.clear();
    this.#postponed.clear();
  }

  postpone(write: () => void): void {
    this.#postponed.add(write);
  }

  catchUp(write: () => void): void {
    if (this.#postponed.delete(write)) {
      write();
    }
  }

  /** Writes all postponed and buffered changes, so that another leader can continue from them. */
  handOver(): void {
    for (const write of this.#postponed) {
      this.catchUp(write);
    }
    this.flush();
  }

  whenCommitted(onDone: () => void, name?: string, onLate?: () => void): void {
    if (name === undefined) {
      this.flush();
    } else {
      this.#flushOne(name, this.#changes.get(name));
    }
    this.#whenCommitted(onDone, onLate);
  }

  /**
   * Called before `entry` is appended. Flushes the buffered changes first if the entry may remove
   * messages.
   */
  before(entry: StreamEntry): void {
    if (mayRemove(entry)) {
      this.flush();
    }
  }

  /** Writes the buffered changes as log entries. */
  flush(): void {
    if (this.#changed.size === 0) {
      return;
    }
    for (const name of this.#changed) {
      this.#flushOne(name, this.#changes.get(name));
    }
  }

  #flushOne(name: string, changes: ChangeWriter | undefined): void {
    changes?.settle();
    this.#changed.delete(name);
    if (changes?.isEmpty === false) {
      this.#keepLedger(name, changes.take());
    }
  }

  #write(name: string, change: number, bytes: Uint8Array): void {
    this.#keep(consumerEntry(this.#writer, name, change, bytes));
  }
}

/** `writer` is a scratch buffer. */
export function consumerEntry(
  writer: VarintWriter,
  name: string,
  change: number,
  bytes: Uint8Array,
): Uint8Array {
  writer.clear();
  beginConsumerEntry(writer, name, change);
  writer.range(bytes, 0, bytes.length);
  return writer.copy();
}

/** The change's bytes must follow as a range. */
export function beginConsumerEntry(writer: VarintWriter, name: string, change: number): void {
  writer.byte(entryVersion);
  writer.byte(entryKind.consumer);
  writer.text(name);
  writer.byte(change);
}

/** Returns the log entries that recreate these stopped consumers on another server. */
export function* entriesOf(consumers: Iterable<LoggedConsumer>): Gradual<readonly Uint8Array[]> {
  const entries: Uint8Array[] = [];
  const writer = new VarintWriter();
  for (const { name, config, createdNanos, ledger, clock, resume } of consumers) {
    const description = encodeConsumerDescription({ name, config, createdNanos });
    const state = new VarintWriter();
    yield* writeSnapshotInSteps(state, ledger, clock, resume);
    entries.push(
      consumerEntry(writer, name, consumerChange.configured, description),
      consumerEntry(writer, name, consumerChange.snapshot, state.bytes),
    );
    yield;
  }
  return entries;
}

const noBytes: Uint8Array = new Uint8Array(0);
