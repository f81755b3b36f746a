// Runs the single ack wait timer of a consumer. It fires at the earliest deadline and queues the messages that are due for
// redelivery.

import type { Timers } from "../../../ports/timers.ts";
import type { ConsumerCore } from "../consumer-core.ts";

/** The most due messages handled when the timer fires. The rest are left for a later turn. */
const dueAtATime = 65_536;
const minMillis = 1;

export class RedeliveryTimer {
  readonly #core: ConsumerCore;
  readonly #timers: Timers;
  readonly #onTimer: () => void;
  #timer: Disposable | null = null;
  #due = Number.POSITIVE_INFINITY;

  constructor(core: ConsumerCore) {
    this.#core = core;
    this.#timers = core.deps.timers;
    this.#onTimer = (): void => this.#fire();
  }

  /** Must be called after deliveries, acknowledgements and changes to the ack wait. */
  arm(): void {
    const { redelivery, pending } = this.#core.ledger;
    const due = pending.size === 0 ? Number.POSITIVE_INFINITY : redelivery.nextDue;
    // An earlier timer is kept. It re-arms itself when it fires.
    if (due >= this.#due) {
      return;
    }
    this.stop();
    this.#due = due;
    this.#timer = this.#timers.after(Math.max(minMillis, due - this.#core.now), this.#onTimer);
  }

  stop(): void {
    this.#timer?.[Symbol.dispose]();
    this.#timer = null;
    this.#due = Number.POSITIVE_INFINITY;
  }

  #fire(): void {
    this.#timer = null;
    this.#due = Number.POSITIVE_INFINITY;
    const core = this.#core;
    const { redelivery, pending } = core.ledger;
    const wasFull = core.isFull;
    const due = redelivery.takeDue(core.now, dueAtATime);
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
