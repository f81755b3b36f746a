// Limits the number of concurrent file and directory syncs, and queues the rest in order. Each sync
// uses a file descriptor and a thread, and ten thousand assets may request one at the same time.

import { trampoline } from "../../base/lists.ts";
import { failureOf } from "../../base/server-error.ts";
import type { Clock } from "../../ports/clock.ts";
import type { OnSynced } from "../../ports/disk.ts";

export interface SyncWaits {
  /** The number of syncs that are waiting now. */
  readonly waiters: number;
  /** The total number of syncs that have had to wait. */
  readonly waits: number;
  readonly waitMillis: number;
  readonly maxWaitMillis: number;
}

interface Waiting {
  readonly begin: () => void;
  readonly sinceMillis: number;
}

export class SyncGate {
  readonly #clock: Clock;
  readonly #max: number;
  #running = 0;
  #waiting: Waiting[] = [];
  /** The number of entries at the front of `#waiting` that have already started. */
  #begun = 0;
  #waits = 0;
  #waitMillis = 0;
  #maxWaitMillis = 0;

  constructor(clock: Clock, max: number) {
    this.#clock = clock;
    this.#max = max;
  }

  get waits(): SyncWaits {
    return {
      waiters: this.#waiting.length - this.#begun,
      waits: this.#waits,
      waitMillis: this.#waitMillis,
      maxWaitMillis: this.#maxWaitMillis,
    };
  }

  /**
   * Calls `begin` now or when a slot is free; it must not throw. Every `enter` needs a matching
   * `leave`.
   */
  enter(begin: () => void): void {
    if (this.#running < this.#max) {
      this.#running++;
      begin();
    } else {
      this.#waiting.push({ begin, sinceMillis: this.#clock.monotonicMillis() });
    }
  }

  /**
   * Starts a sync when a slot is free, unless it is no longer wanted by then. If it is not started,
   * `onDone` may be called before this returns, with the error that `start` threw, if any.
   */
  run(start: (onEnded: OnSynced) => void, onDone: OnSynced, isWanted?: () => boolean): void {
    const onEnded: OnSynced = (failure) => {
      this.leave();
      onDone(failure);
    };
    this.enter(() => {
      let isStarted = false;
      const failure = failureOf(() => {
        if (isWanted?.() !== false) {
          start(onEnded);
          isStarted = true;
        }
      });
      if (!isStarted) {
        onEnded(failure);
      }
    });
  }

  leave(): void {
    this.#running--;
    this.#admit();
  }

  /**
   * Starts waiting syncs while slots are free. The trampoline avoids recursion when an admitted
   * sync leaves immediately.
   */
  readonly #admit: () => void = trampoline(() => {
    const next = this.#waiting[this.#begun];
    if (next === undefined || this.#running >= this.#max) {
      return;
    }
    this.#begun++;
    if (this.#begun === this.#waiting.length) {
      this.#waiting = [];
      this.#begun = 0;
    }
    this.#count(this.#clock.monotonicMillis() - next.sinceMillis);
    this.#running++;
    next.begin();
    this.#admit();
  });

  #count(millis: number): void {
    this.#waits++;
    this.#waitMillis += millis;
    this.#maxWaitMillis = Math.max(this.#maxWaitMillis, millis);
  }
}
