// Implements the clock and timer ports on Bun's event loop.

import { backgroundCause, type LoadCause } from "../base/load-cause.ts";
import { type JobQueue, Scheduler } from "../base/scheduler.ts";
import type { Clock } from "../ports/clock.ts";
import type { Timers } from "../ports/timers.ts";
import { exitingOnError } from "./fatal-errors.ts";
import { SharedTick } from "./shared-tick.ts";

/** The rounding error by which the combined time may run ahead of the wall clock. */
const roundingMillis = 0.1;

export class BunClock implements Clock {
  /** Wall time when the monotonic clock was at zero. */
  #originMillis: number = performance.timeOrigin;

  wallMillis(): number {
    return Date.now();
  }

  wallNanos(): bigint {
    // The wall clock counts whole milliseconds; the fraction comes from the monotonic clock.
    const monotonic = performance.now();
    const wall = Date.now();
    let millis = this.#originMillis + monotonic;
    // The result must not be earlier than a preceding wallMillis(). If it is too far ahead, the
    // system clock was changed.
    if (millis < wall || millis >= wall + 1 + roundingMillis) {
      this.#originMillis = wall - monotonic;
      millis = wall;
    }
    return BigInt(Math.trunc(millis * 1000)) * 1000n;
  }

  monotonicMillis(): number {
    return performance.now();
  }
}

/**
 * Longer delays overflow the event loop's 32-bit millisecond counter and would fire immediately.
 */
const longestMillis = 2 ** 31 - 1;

const sharedTick: SharedTick = new SharedTick({
  timers: {
    after: (millis, action) => {
      const timer = setTimeout(exitingOnError, timerMillis(millis), action);
      return { [Symbol.dispose]: () => clearTimeout(timer) };
    },
  },
  monotonicMillis: () => performance.now(),
  cpuMillis: () => {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1000;
  },
});

function endOfTurn(action: () => void): void {
  sharedTick.noteTurn();
  setImmediate(runDeferred, action, loopScheduler.load.cause);
}

function runDeferred(action: () => void, { kind, client, stream }: LoadCause): void {
  const { load } = loopScheduler;
  const span = load.sample(kind, client, stream);
  try {
    exitingOnError(action);
  } finally {
    load.end(span);
  }
}

/**
 * A timer is not charged to the work that started it, because many timers start themselves again
 * for as long as the server runs.
 */
function runTimer(action: () => void): void {
  exitingOnError(() => loopScheduler.load.charge(backgroundCause, action));
}

/** All servers in a process share it, because they share one event loop. */
export const loopScheduler: Scheduler = new Scheduler(new BunClock(), { endOfTurn });

loopScheduler.load.start({
  monotonicMillis: () => performance.now(),
  threadCpuMillis: () => {
    const { user, system } = process.threadCpuUsage();
    return (user + system) / 1000;
  },
});

export class BunTimers implements Timers {
  readonly scheduler: Scheduler = loopScheduler;

  after(millis: number, action: () => void): Disposable {
    const due = new DueAction(loopScheduler.timers, action);
    due.timer = setTimeout(runTimer, timerMillis(millis), () => due.be());
    return due;
  }

  every(millis: number, action: (plannedMillis?: number) => void, schedule?: "shared"): Disposable {
    if (schedule === "shared") {
      return sharedTick.add(millis, action);
    }
    const timer = setInterval(runTimer, timerMillis(millis), action);
    return { [Symbol.dispose]: () => clearInterval(timer) };
  }

  endOfTurn(action: () => void): void {
    endOfTurn(action);
  }
}

/**
 * A timer callback that runs within a turn's time budget. Thousands of timers, such as consumer
 * heartbeats, may fire at once; those that exceed the budget run in later turns, in order.
 * Disposing cancels the callback, even if it is already queued.
 */
export class DueAction implements Disposable {
  readonly #work: JobQueue;
  readonly #action: () => void;
  #timer: ReturnType<typeof setTimeout> | null = null;
  #isCancelled = false;

  constructor(work: JobQueue, action: () => void) {
    this.#work = work;
    this.#action = action;
  }

  /** Sets the timer that calls `be` when the action is due. */
  set timer(timer: ReturnType<typeof setTimeout>) {
    this.#timer = timer;
  }

  be(): void {
    const work = this.#work;
    if (work.isEmpty && !work.isSpent) {
      this.#action();
    } else {
      work.add("timer", () => {
        if (!this.#isCancelled) {
          this.#action();
        }
      });
    }
  }

  [Symbol.dispose](): void {
    this.#isCancelled = true;
    if (this.#timer !== null) {
      clearTimeout(this.#timer);
    }
  }
}

/**
 * Limits a delay to what a timer of the runtime accepts. Any other value would make it fire after a
 * millisecond.
 */
export function timerMillis(millis: number): number {
  return Math.max(0, Math.min(millis, longestMillis));
}
