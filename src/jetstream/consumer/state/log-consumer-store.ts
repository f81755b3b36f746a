// Persists the state of a replicated stream's consumer as entries in that stream's Raft log.

import type { Lease } from "../../../replication/lease.ts";
import type { ConsumerLog } from "../consumer-log.ts";
import { type ConsumerStore, recoverSnapshot, type StoredConsumer } from "./consumer-store.ts";

export class LogConsumerStore implements ConsumerStore {
  readonly failure: null = null;
  readonly lease: Lease | undefined;
  readonly #log: ConsumerLog;
  readonly #consumer: StoredConsumer;
  #snapshot: Uint8Array | null;

  /** `snapshot` is the committed state, or null for a new consumer. */
  constructor(log: ConsumerLog, snapshot: Uint8Array | null, consumer: StoredConsumer) {
    this.lease = log.lease;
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
    this.#log.turnEnded();
  }

  whenDurable(onDone: (failure: string | null) => void): void {
    this.#log.whenCommitted(() => onDone(null), this.#consumer.logged.name);
  }

  close(): Promise<void> {
    this.#consumer.ledger.recorder = null;
    return Promise.resolve();
  }
}
