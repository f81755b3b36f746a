// Wraps the log of a stream's consumers for one period of leadership. After that period ends, their changes are discarded and
// their commit callbacks never run, even if this server becomes the leader again.

import { assert } from "../../base/assert.ts";
import type { ConsumerLog, LoggedConsumer } from "../consumer/consumer-log.ts";
import type { LedgerRecorder } from "../consumer/state/consumer-ledger.ts";

export class LeadershipLog implements ConsumerLog {
  /** Null once the leadership has ended. */
  #log: ConsumerLog | null;
  readonly #onTurnEnded: () => void;

  constructor(log: ConsumerLog, onTurnEnded: () => void) {
    this.#log = log;
    this.#onTurnEnded = onTurnEnded;
  }

  end(): void {
    this.#log = null;
  }

  began(consumer: LoggedConsumer): LedgerRecorder {
    assert(this.#log !== null, "a consumer cannot start after leadership has ended");
    return this.#log.began(consumer);
  }

  moved(consumer: LoggedConsumer): void {
    this.#log?.moved(consumer);
  }

  configured(consumer: LoggedConsumer): void {
    this.#log?.configured(consumer);
  }

  ended(name: string): void {
    this.#log?.ended(name);
  }

  turnEnded(): void {
    if (this.#log !== null) {
      this.#onTurnEnded();
    }
  }

  whenCommitted(onDone: () => void): void {
    this.#log?.whenCommitted(() => {
      if (this.#log !== null) {
        onDone();
      }
    });
  }
}
