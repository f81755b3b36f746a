// Persists the state of a replicated stream's consumer as entries in that stream's Raft log. A busy consumer's changes
// are collected for a few milliseconds, because each entry costs every replica a write and a sync.

import type { ConsumerLog } from "../consumer-log.ts";
import { type ConsumerStore, recoverSnapshot, type StoredConsumer } from "./consumer-store.ts";

/** After a write, a busy consumer's changes wait for this long. It is well below the time for which a leadership transfer waits. */
const restMillis = 10;
/** Changes are delayed only if their number of deliveries and acknowledgements is in this range. */
const minDelayedChanges = 32;
const maxDelayedChanges = 20_000;

export class LogConsumerStore implements ConsumerStore {
  readonly failure: null = null;
  readonly #log: ConsumerLog;
  readonly #consumer: StoredConsumer;
  #snapshot: Uint8Array | null;
  #writtenAt = Number.NEGATIVE_INFINITY;
  /** The value of `#progress` at the last write. */
  #writtenProgress = 0;
  #isWriteDue = false;

  /** `snapshot` is the committed state, or null for a new consumer. */
  constructor(log: ConsumerLog, snapshot: Uint8Array | null, consumer: StoredConsumer) {
    this.#log = log;
    this.#snapshot = snapshot;
    this.#consumer = consumer;
  }

  recover(report: (problem: string) => void): number | null {
    const snapshot = this.#snapshot;
    this.#snapshot = null;
    return snapshot === null ? null : recoverSnapshot(this.#consumer, snapshot, report);
  }

  started(): void {
    this.#consumer.ledger.recorder = this.#log.began(this.#consumer.logged);
  }

  moved(): void {
    this.#log.moved(this.#consumer.logged);
  }

  configured(): void {
    this.#log.configured(this.#consumer.logged);
  }

  deleted(): void {
    this.#log.ended(this.#consumer.logged.name);
  }

  settle(): void {
    const changes = this.#progress - this.#writtenProgress;
    const isBusy = changes >= minDelayedChanges && changes < maxDelayedChanges;
    const waitMillis = this.#writtenAt + restMillis - this.#consumer.now;
    if (!isBusy || waitMillis <= 0) {
      this.#write();
    } else if (!this.#isWriteDue) {
      this.#isWriteDue = true;
      this.#consumer.writeAfter(Math.ceil(waitMillis), () => {
        this.#isWriteDue = false;
        this.#write();
      });
    }
  }

  /** Grows by one with each delivery, and with each message that the ack floor passes. */
  get #progress(): number {
    const { deliveredConsumer, floorConsumer } = this.#consumer.ledger;
    return deliveredConsumer + floorConsumer;
  }

  /** Has the log append the buffered changes at the end of this turn. */
  #write(): void {
    this.#writtenAt = this.#consumer.now;
    this.#writtenProgress = this.#progress;
    this.#log.turnEnded();
  }

  whenDurable(onDone: (failure: string | null) => void): void {
    this.#log.whenCommitted(() => onDone(null));
    this.#write();
  }

  close(): Promise<void> {
    this.#consumer.ledger.recorder = null;
    return Promise.resolve();
  }
}
