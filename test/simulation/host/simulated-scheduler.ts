// Runs the timers and I/O callbacks of one machine, and delays them while the machine's processes
// are frozen.

import { Scheduler } from "../../../src/base/scheduler.ts";
import { DiskError } from "../../../src/base/server-error.ts";
import type { Timers } from "../../../src/ports/timers.ts";
import type { SimulatedRandom } from "./simulated-random.ts";
import type { SimulatedTime } from "./simulated-time.ts";

/**
 * A process that got SIGSTOP finds that its monotonic clock has advanced. In a paused virtual
 * machine, the clock stops too.
 */
export type FrozenClock = "running" | "stopped";

/** A timer that is due at a time of the machine's own monotonic clock. */
class MachineTimer implements Disposable {
  readonly #scheduler: SimulatedScheduler;
  readonly #time: SimulatedTime;
  readonly #action: () => void;
  #lagMillis: number;
  #armed: Disposable | null;

  constructor(
    scheduler: SimulatedScheduler,
    time: SimulatedTime,
    millis: number,
    action: () => void,
  ) {
    this.#scheduler = scheduler;
    this.#time = time;
    this.#action = action;
    this.#lagMillis = scheduler.lagMillis;
    this.#armed = time.after(millis, () => this.#fire());
  }

  [Symbol.dispose](): void {
    this.#armed?.[Symbol.dispose]();
    this.#armed = null;
  }

  #fire(): void {
    const scheduler = this.#scheduler;
    if (this.#armed === null) {
      return;
    }
    if (scheduler.isFrozen) {
      // The time that the timer has spent overdue counts towards a stopped clock's lag.
      const delayedSince = this.#time.monotonicMillis();
      scheduler.run(scheduler, () => {
        const delayed = this.#time.monotonicMillis() - delayedSince;
        this.#lagMillis = Math.min(scheduler.lagMillis, this.#lagMillis + delayed);
        this.#fire();
      });
    } else if (scheduler.lagMillis > this.#lagMillis) {
      this.#armed = this.#time.after(scheduler.lagMillis - this.#lagMillis, () => this.#fire());
      this.#lagMillis = scheduler.lagMillis;
    } else {
      scheduler.run(scheduler, this.#action);
    }
  }
}

export class SimulatedScheduler implements Timers {
  readonly scheduler: Scheduler = new Scheduler(this, this);
  readonly #time: SimulatedTime;
  readonly #random: SimulatedRandom;
  /**
   * The callbacks that became due during the freeze, by their source. Null unless the machine is
   * frozen.
   */
  #delayed: Map<object, (() => void)[]> | null = null;
  #stoppedAt: number | null = null;
  #lagMillis = 0;
  /** Counts the times that the machine's processes have ended. */
  #generation = 0;

  constructor(time: SimulatedTime, random: SimulatedRandom) {
    this.#time = time;
    this.#random = random;
  }

  get isFrozen(): boolean {
    return this.#delayed !== null;
  }

  /** How far earlier pauses have put the machine's monotonic clock behind the simulation's. */
  get lagMillis(): number {
    return this.#lagMillis;
  }

  monotonicMillis(): number {
    return (this.#stoppedAt ?? this.#time.monotonicMillis()) - this.#lagMillis;
  }

  freeze(clock: FrozenClock): void {
    if (this.#delayed === null) {
      this.#delayed = new Map();
      this.#stoppedAt = clock === "stopped" ? this.#time.monotonicMillis() : null;
    }
  }

  /**
   * Runs the delayed callbacks. Each socket, and the timers, keep their own order, but take their
   * turns in a random order.
   */
  thaw(): void {
    const sources = [...(this.#delayed ?? [])];
    const now = this.#time.monotonicMillis();
    const generation = this.#generation;
    this.#lagMillis += now - (this.#stoppedAt ?? now);
    this.#stoppedAt = null;
    this.#delayed = null;
    while (sources.length > 0) {
      for (const [source, actions] of sources.splice(this.#random.below(sources.length), 1)) {
        for (const action of actions) {
          this.#time.after(0, () => {
            if (generation === this.#generation) {
              this.run(source, action);
            }
          });
        }
      }
    }
  }

  /** Drops the delayed callbacks and ends the freeze, because the processes have ended. */
  reset(): void {
    this.#generation++;
    this.#delayed?.clear();
    this.thaw();
  }

  /** Calls `action` now, or after the thaw if the machine is frozen. */
  run(source: object, action: () => void): void {
    if (this.#delayed === null) {
      this.call(action);
    } else if (this.#delayed.get(source)?.push(action) === undefined) {
      this.#delayed.set(source, [action]);
    }
  }

  /**
   * A process that is ended in the middle of a callback runs on until its disk fails it. That error
   * is ignored.
   */
  call(action: () => void): void {
    const generation = this.#generation;
    try {
      action();
    } catch (error) {
      if (generation === this.#generation || !(error instanceof DiskError)) {
        throw error;
      }
    }
  }

  after(millis: number, action: () => void): Disposable {
    return new MachineTimer(this, this.#time, millis, action);
  }

  /** Like a real interval, it fires only once for all the periods that a freeze has covered. */
  every(millis: number, action: () => void): Disposable {
    const tick = (): void => {
      timer = this.after(Math.max(millis, 1), tick);
      action();
    };
    let timer = this.after(Math.max(millis, 1), tick);
    return { [Symbol.dispose]: () => timer[Symbol.dispose]() };
  }

  endOfTurn(action: () => void): void {
    this.#time.endOfTurn(() => this.run(this, action));
  }
}
