// Who keeps what happens to a consumer: a recorder, or one who carries it to replicas. What follows from the stream's own
// entries, such as messages that are gone, is not told: whoever applies those finds it out.

import type { ConsumerConfig } from "./config/consumer-config.ts";
import type { ConsumerLedger, LedgerRecorder } from "./state/consumer-ledger.ts";
import type { StateClock } from "./state/consumer-state.ts";

export interface LoggedConsumer {
  readonly name: string;
  readonly createdNanos: bigint;
  readonly config: ConsumerConfig;
  readonly ledger: ConsumerLedger;
  readonly clock: StateClock;
  /** Up to here only the last message of each subject is delivered; 0 is not so. */
  readonly resume: number;
}

export interface ConsumerLog {
  /** It runs from now on, as it is. What it gives hears of each change to the ledger. */
  began(consumer: LoggedConsumer): LedgerRecorder;
  /** It starts again from elsewhere. */
  moved(consumer: LoggedConsumer): void;
  configured(consumer: LoggedConsumer): void;
  /** It is deleted. */
  ended(name: string): void;
  /** A consumer is done with a turn in which it may have changed. */
  turnEnded(): void;
  /** Calls back when all that consumers have done so far is committed. */
  whenCommitted(onDone: () => void): void;
}
