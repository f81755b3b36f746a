// The log of a stream's consumers for as long as the stream is led here. What consumers do behind that goes nowhere, also when it is
// led here again, and nobody hears that it is done.

import { assert } from "../../base/assert.ts";
import type { ConsumerLog, LoggedConsumer } from "../consumer/consumer-log.ts";
import type { LedgerRecorder } from "../consumer/state/consumer-ledger.ts";

export class LeadershipLog implements ConsumerLog {
  /** Null: the leadership is over. */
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
