// Wraps the log of a stream's consumers for one period of leadership. After that period ends, their changes are discarded and
// their commit callbacks never run, even if this server becomes the leader again. A callback also waits until the lease
// confirms the leadership, because a replaced leader with nothing to commit would otherwise vouch for an outdated state.

import { assert } from "../../base/assert.ts";
import type { Lease } from "../../replication/lease.ts";
import type { LedgerRecorder } from "../consumer/state/consumer-ledger.ts";
import type { ConsumerLog, LoggedConsumer } from "../consumer/state/consumer-store.ts";

export class LeadershipLog implements ConsumerLog {
  readonly lease: Lease;
  /** Null once the leadership has ended. */
  #log: ConsumerLog | null;
  readonly #onTurnEnded: () => void;

  constructor(log: ConsumerLog, lease: Lease, onTurnEnded: () => void) {
    this.lease = lease;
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

  whenCommitted(onDone: () => void, name?: string): void {
    const { lease } = this;
    const sinceMillis = lease.nowMillis;
    this.#log?.whenCommitted(() => {
      if (this.#log !== null) {
        lease.whenConfirmed(sinceMillis, onDone);
      }
    }, name);
  }
}
