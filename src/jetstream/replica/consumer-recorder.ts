// What happens to the consumers of one stream, as bytes. The changes of a consumer are collected, and written before the
// stream loses messages, so that they stand in the order in which they happened.

import { VarintWriter } from "../../base/varint-writer.ts";
import { encodeConsumerDescription } from "../consumer/config/consumer-config-json.ts";
import type { ConsumerLog, LoggedConsumer } from "../consumer/consumer-log.ts";
import type { LedgerRecorder } from "../consumer/state/consumer-ledger.ts";
import { ChangeWriter, snapshotOf } from "../consumer/state/consumer-state.ts";
import type { StreamEntry } from "../stream/stream-entry.ts";
import { consumerChange, entryKind, entryVersion } from "./entry-layout.ts";

/** Calls it when all entries that were kept by now are committed. */
export type WhenCommitted = (onDone: () => void) => void;

export class ConsumerRecorder implements ConsumerLog {
  readonly #writer: VarintWriter = new VarintWriter();
  readonly #keep: (entry: Uint8Array) => void;
  readonly #whenCommitted: WhenCommitted;
  readonly #changes: Map<string, ChangeWriter> = new Map();

  constructor(
    keep: (entry: Uint8Array) => void,
    whenCommitted: WhenCommitted = (onDone): void => onDone(),
  ) {
    this.#keep = keep;
    this.#whenCommitted = whenCommitted;
  }

  /** Whether there is a consumer of this name. */
  has(name: string): boolean {
    return this.#changes.has(name);
  }

  began(consumer: LoggedConsumer): LedgerRecorder {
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
    this.#changes.set(consumer.name, changes);
    this.configured(consumer);
    this.moved(consumer);
    return changes;
  }

  moved({ name, ledger, clock, resume }: LoggedConsumer): void {
    const changes = this.#changes.get(name);
    if (changes !== undefined) {
      changes.drop();
      this.#write(name, consumerChange.moved, snapshotOf(ledger, clock, resume));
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
    // Whoever has the recorder flushes it when all are done.
  }

  /** They are led elsewhere from now on. */
  forget(): void {
    this.#changes.clear();
  }

  whenCommitted(onDone: () => void): void {
    this.flush();
    this.#whenCommitted(onDone);
  }

  /** The entry comes next: what was collected stands before it, if consumers may lose messages by it. */
  before(entry: StreamEntry): void {
    if (removes(entry)) {
      this.flush();
    }
  }

  /** Writes what was collected. */
  flush(): void {
    for (const [name, changes] of this.#changes) {
      changes.settle();
      if (!changes.isEmpty) {
        this.#write(name, consumerChange.ledger, changes.take());
      }
    }
  }

  #write(name: string, change: number, bytes: Uint8Array): void {
    const writer = this.#writer;
    writer.clear();
    writer.byte(entryVersion);
    writer.byte(entryKind.consumer);
    writer.text(name);
    writer.byte(change);
    writer.range(bytes, 0, bytes.length);
    this.#keep(writer.bytes.slice());
  }
}

/** What makes the consumers of another server what they are here. */
export function entriesOf(consumers: Iterable<LoggedConsumer>): readonly Uint8Array[] {
  const entries: Uint8Array[] = [];
  const recorder = new ConsumerRecorder((entry) => entries.push(entry));
  for (const consumer of consumers) {
    recorder.began(consumer);
  }
  return entries;
}

const noBytes: Uint8Array = new Uint8Array(0);

/** Whether messages may go that consumers wait for. */
function removes(entry: StreamEntry): boolean {
  switch (entry.kind) {
    case "append":
      return entry.rollup !== "" || entry.purgesSchedule !== "";
    case "run":
    case "skip":
    case "configure":
    case "origins":
      return false;
    default:
      return true;
  }
}
