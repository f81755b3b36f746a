// Suspends publishers whose messages go to an internal subscriber that is falling behind, such as a
// stream that waits for its disk or its replicas. The subscriber would otherwise reach its limit
// and reject them.

import { Timer } from "../../base/timer.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";
import type { Backlog } from "../subscriber.ts";

/**
 * The longest that a publisher waits for a backlog to shrink. It is below the usual timeout of a
 * JetStream publish.
 */
export const maxBacklogWaitMillis = 4000;
/**
 * Like `maxBacklogWaitMillis`, but for a link that also carries replication, where a long pause
 * would cause elections.
 */
export const maxSharedBacklogWaitMillis = 250;
/**
 * After a wait has expired, the backlog suspends no publisher for this long, unless it shrinks
 * first.
 */
const stuckMillis = 10_000;
const pollMillis = 2;

interface Waiter {
  resumeInput(): void;
}

interface Waits {
  /** The deadline of each suspended publisher, in order of arrival. */
  readonly waiters: Map<Waiter, number>;
  stuckUntil: number | null;
}

export class BacklogWaits {
  readonly #clock: Clock;
  readonly #timers: Timers;
  readonly #waits: Map<Backlog, Waits> = new Map();
  readonly #poll = new Timer();

  constructor(clock: Clock, timers: Timers) {
    this.#clock = clock;
    this.#timers = timers;
  }

  /** Whether the publisher must wait. If so, the caller suspends it until resumeInput(). */
  mustWait(backlog: Backlog, waiter: Waiter, maxWaitMillis: number): boolean {
    const waits = this.#waits.get(backlog) ?? { waiters: new Map(), stuckUntil: null };
    if (waits.stuckUntil !== null) {
      return false;
    }
    waits.waiters.set(waiter, this.#clock.monotonicMillis() + maxWaitMillis);
    this.#waits.set(backlog, waits);
    this.#poll.repeat(this.#timers, pollMillis, () => this.#releaseAll());
    return true;
  }

  #releaseAll(): void {
    for (const [backlog, waits] of [...this.#waits]) {
      this.#release(backlog, waits);
    }
    if (this.#waits.size === 0) {
      this.#poll.stop();
    }
  }

  /** Resumes one publisher at a time, because each may fill the backlog again. */
  #release(backlog: Backlog, waits: Waits): void {
    const { waiters } = waits;
    const now = this.#clock.monotonicMillis();
    let hasShrunk = false;
    for (const [waiter, deadline] of [...waiters]) {
      if (!backlog.isHigh) {
        hasShrunk = true;
      } else if (!hasShrunk && now >= deadline) {
        waits.stuckUntil = now + stuckMillis;
      } else if (now < deadline && waits.stuckUntil === null) {
        continue;
      }
      waiters.delete(waiter);
      waiter.resumeInput();
    }
    if (waiters.size === 0 && (!backlog.isHigh || now >= (waits.stuckUntil ?? 0))) {
      this.#waits.delete(backlog);
    }
  }
}
