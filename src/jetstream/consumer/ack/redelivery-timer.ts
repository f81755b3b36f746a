// Runs the single ack wait timer of a consumer. It fires at the earliest deadline and queues the
// due messages for redelivery.

import type { ConsumerCore } from "../consumer-core.ts";
import { OneShotTimer } from "../one-shot-timer.ts";

/** The most due messages handled when the timer fires. The rest are left for a later turn. */
const dueBatchSize = 8192;

export class RedeliveryTimer {
  readonly #core: ConsumerCore;
  readonly #timer: OneShotTimer;

  constructor(core: ConsumerCore) {
    this.#core = core;
    this.#timer = new OneShotTimer(core.deps);
  }

  /**
   * Must be called after deliveries, acknowledgements and changes to the ack wait. It also resumes
   * delivery if an isolated last attempt has ended.
   */
  arm(): void {
    const { redelivery, pending } = this.#core.ledger;
    if (redelivery.lastAttempts?.takeWakeUp() === true) {
      this.#core.owner.wantPump();
    }
    const due = pending.size === 0 ? Number.POSITIVE_INFINITY : redelivery.nextDue;
    // An earlier timer is kept. It re-arms itself when it fires.
    if (due < this.#timer.due) {
      this.#timer.at(due, this.#fire.bind(this));
    }
  }

  stop(): void {
    this.#timer.stop();
  }

  #fire(): void {
    const core = this.#core;
    const { redelivery, pending } = core.ledger;
    const wasFull = core.isFull;
    const due = redelivery.takeDue(core.now, dueBatchSize);
    for (const sequence of due) {
      const index = pending.find(sequence);
      if (index !== -1) {
        core.redeliver(index);
      }
    }
    if (due.length > 0 && (redelivery.queued > 0 || wasFull)) {
      core.owner.wantPump();
    }
    this.arm();
  }
}
