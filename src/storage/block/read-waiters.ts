// Tracks the readers that wait for the same data, whether it comes from the disk or from the bucket
// of tiered storage.

import { forEachInBatches } from "../../base/gradual.ts";
import type { Timers } from "../../ports/timers.ts";

export class ReadWaiters {
  #waiters: Set<{ readonly wake: () => void }> | null = null;

  /** True if there were readers, and all of them have given up. */
  get isAbandoned(): boolean {
    return this.#waiters?.size === 0;
  }

  get isAwaited(): boolean {
    return (this.#waiters?.size ?? 0) > 0;
  }

  add(wake: () => void): Disposable {
    const waiter = { wake };
    this.#waiters ??= new Set();
    const waiters = this.#waiters.add(waiter);
    return { [Symbol.dispose]: () => waiters.delete(waiter) };
  }

  /**
   * Thousands of gets may wait for one block, so they are woken over several turns, by a job of
   * this name.
   */
  wakeAll({ scheduler }: Timers, name: string, isWanted?: () => boolean): void {
    const waiters = this.#waiters;
    this.#waiters = null;
    if (waiters !== null) {
      scheduler.requests.run(
        name,
        forEachInBatches(waiters, 1, ({ wake }) => wake()),
        isWanted,
      );
    }
  }
}
