// Provides a consumer store for tests that uses a journal as a standalone server does, and also
// writes the log entries that a replica would follow.

import {
  type ConsumerLog,
  LogConsumerStore,
  type OpenConsumerStore,
} from "../../../src/jetstream/consumer/state/consumer-store.ts";
import { JournalConsumerStore } from "../../../src/jetstream/consumer/state/journal-consumer-store.ts";
import type { StateJournal } from "../../../src/jetstream/store/state-journal.ts";
import { RecorderPair } from "./recorder-pair.ts";

/** With `isCommitted`, replies wait for the log instead of the journal. */
export function journalAndLog(
  journal: StateJournal,
  log: ConsumerLog,
  isCommitted = false,
): OpenConsumerStore {
  return (consumer) => {
    const own = new JournalConsumerStore(journal, consumer);
    const logged = new LogConsumerStore(log, null, consumer);
    const both = (method: "writeSnapshot" | "configured" | "deleted" | "settle") => (): void => {
      own[method]();
      logged[method]();
    };
    return {
      get failure() {
        return own.failure;
      },
      isReplicated: false,
      recover: (report) => own.recover(report),
      started: () => {
        const { ledger } = consumer;
        const first = ledger.recorder;
        logged.started();
        if (first !== null && ledger.recorder !== null) {
          ledger.recorder = new RecorderPair(first, ledger.recorder);
        }
      },
      writeSnapshot: both("writeSnapshot"),
      configured: both("configured"),
      deleted: both("deleted"),
      settle: both("settle"),
      whenDurable: (onDone) => (isCommitted ? logged : own).whenDurable(onDone),
      close: () => own.close(),
    };
  };
}
