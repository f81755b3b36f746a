// Defines the log that records a consumer's changes, for example to replicate them. Changes that follow from the stream's own
// entries, such as removed messages, are not logged, because a replica derives them when it applies those entries.

import type { Lease } from "../../replication/lease.ts";
import type { ConsumerConfig } from "./config/consumer-config.ts";
import type { ConsumerLedger, LedgerRecorder } from "./state/consumer-ledger.ts";
import type { StateClock } from "./state/consumer-state.ts";

export interface LoggedConsumer {
  readonly name: string;
  readonly createdNanos: bigint;
  readonly config: ConsumerConfig;
  readonly ledger: ConsumerLedger;
  readonly clock: StateClock;
  /** Up to this sequence, only the last message of each subject is delivered. 0 if that does not apply. */
  readonly resume: number;
}

export interface ConsumerLog {
  /** Absent if no other server can take over the consumers. */
  readonly lease?: Lease;
  /** The consumer has started with its current state. The returned recorder receives every change to the ledger. */
  began(consumer: LoggedConsumer): LedgerRecorder;
  /** The consumer's position was reset. */
  moved(consumer: LoggedConsumer): void;
  configured(consumer: LoggedConsumer): void;
  /** The consumer was deleted. */
  ended(name: string): void;
  /** Called at the end of a turn in which a consumer may have changed. */
  turnEnded(): void;
  /** Calls back when the changes so far, of the named consumer or of all, are committed. */
  whenCommitted(onDone: () => void, name?: string): void;
}
