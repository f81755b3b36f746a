// Defines the store in which a consumer persists its delivery state: its own journal (journal-consumer-store.ts), the Raft log of
// its stream (log-consumer-store.ts), or none.

import type { Lease } from "../../../replication/lease.ts";
import type { LoggedConsumer } from "../consumer-log.ts";
import type { ConsumerLedger } from "./consumer-ledger.ts";
import { readSnapshot, type SnapshotDeps } from "./consumer-state.ts";

/** The parts of a consumer that its store uses. */
export interface StoredConsumer extends SnapshotDeps {
  readonly ledger: ConsumerLedger;
  /** See `snapshotOf`. */
  readonly resume: number;
  /** The ticket of the stream's last change that removed a pending message. */
  readonly removedTicket: number;
  readonly logged: LoggedConsumer;
  onJournalFailed(reason: string): void;
  /** Runs the action at the end of a turn, after a short delay. */
  writeLater(action: () => void): void;
}

export interface ConsumerStore {
  /** Why nothing can be persisted any more; null while it works. */
  readonly failure: string | null;
  /** The lease of the stream leader, if the state is replicated. */
  readonly lease?: Lease | undefined;
  /** Loads the stored state into the ledger and returns `resume`. Returns null for a new consumer or, after `report`, for unreadable state. */
  recover(report: (problem: string) => void): number | null;
  /** Called when the consumer starts running. Every change to its ledger is recorded from now on. */
  started(): void;
  /** The ledger was replaced as a whole. */
  moved(): void;
  configured(): void;
  deleted(): void;
  /** Called at the end of a turn in which the consumer may have changed. */
  settle(): void;
  /** Calls back when all changes so far are synced or committed, or with the reason why they never will be. */
  whenDurable(onDone: (failure: string | null) => void): void;
  close(): Promise<void>;
}

export type OpenConsumerStore = (consumer: StoredConsumer) => ConsumerStore;

const ignore = (): void => {};

/** A store that persists nothing. It is used for direct consumers, which their clients recreate after a restart. */
export const noConsumerStore: ConsumerStore = {
  failure: null,
  recover: () => null,
  started: ignore,
  moved: ignore,
  configured: ignore,
  deleted: ignore,
  settle: ignore,
  whenDurable: (onDone) => onDone(null),
  close: () => Promise.resolve(),
};

/** Loads a snapshot into the ledger, as `ConsumerStore.recover` does. */
export function recoverSnapshot(
  consumer: Omit<StoredConsumer, "logged">,
  snapshot: Uint8Array,
  report: (problem: string) => void,
): number | null {
  const resume = readSnapshot(consumer.ledger, snapshot, consumer);
  if (resume === null) {
    report("its stored state cannot be read");
    consumer.ledger.startAt(1);
  }
  return resume;
}
