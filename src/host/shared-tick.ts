// Runs the periodic housekeeping of a process on one timer. Each task is due at the multiples of
// its interval, so that the tasks share their wake-ups. While the process is at rest, no task runs
// more often than once a second.

import { Timer, type TimerSource } from "../base/timer.ts";

const restIntervalMillis = 1000;
/**
 * A process is busy from this many turns, or this much CPU time, within `restIntervalMillis`.
 * Heartbeats alone stay below both.
 */
const busyTurns = 64;
const busyCpuMillis = 50;

interface Task {
  readonly intervalMillis: number;
  readonly action: (plannedMillis: number) => void;
  calledMillis: number;
  dueMillis: number;
}

export interface SharedTickDeps {
  readonly timers: TimerSource;
  readonly monotonicMillis: () => number;
  /** The CPU time that the process has used. */
  readonly cpuMillis: () => number;
}

export class SharedTick {
  readonly #deps: SharedTickDeps;
  readonly #tasks: Set<Task> = new Set();
  readonly #timer = new Timer();
  #isAtRest = false;
  #nextReviewMillis = 0;
  #turnsSinceReview = 0;
  #cpuMillisAtReview = 0;

  constructor(deps: SharedTickDeps) {
    this.#deps = deps;
  }

  /** See `Timers.every`. */
  add(intervalMillis: number, action: Task["action"]): Disposable {
    const now = this.#deps.monotonicMillis();
    const dueMillis = this.#nextDue(intervalMillis, now);
    const task = { intervalMillis, action, calledMillis: now, dueMillis };
    this.#tasks.add(task);
    this.#arm();
    return {
      [Symbol.dispose]: () => {
        this.#tasks.delete(task);
        this.#arm();
      },
    };
  }

  /** Counts a turn that had work. A burst ends the rest at once. */
  noteTurn(): void {
    if (++this.#turnsSinceReview === busyTurns && this.#isAtRest) {
      this.#endRest();
    }
  }

  #endRest(): void {
    this.#isAtRest = false;
    const now = this.#deps.monotonicMillis();
    for (const task of this.#tasks) {
      task.dueMillis = Math.min(task.dueMillis, this.#nextDue(task.intervalMillis, now));
    }
    this.#arm();
  }

  #nextDue(intervalMillis: number, now: number): number {
    const millis = this.#isAtRest ? Math.max(intervalMillis, restIntervalMillis) : intervalMillis;
    return (Math.floor(now / millis) + 1) * millis;
  }

  #arm(): void {
    if (this.#tasks.size === 0) {
      this.#timer.stop();
      return;
    }
    let dueMillis = Number.POSITIVE_INFINITY;
    for (const task of this.#tasks) {
      dueMillis = Math.min(dueMillis, task.dueMillis);
    }
    const waitMillis = Math.max(0, Math.ceil(dueMillis - this.#deps.monotonicMillis()));
    this.#timer.start(this.#deps.timers, waitMillis, this.#runDue);
  }

  readonly #runDue = (): void => {
    const now = this.#deps.monotonicMillis();
    if (now >= this.#nextReviewMillis) {
      this.#reviewLoad(now);
    }
    try {
      for (const task of this.#tasks) {
        if (task.dueMillis <= now) {
          const plannedMillis = task.dueMillis - task.calledMillis;
          task.calledMillis = this.#deps.monotonicMillis();
          task.dueMillis = this.#nextDue(task.intervalMillis, task.calledMillis);
          task.action(plannedMillis);
        }
      }
    } finally {
      // A program that embeds several servers may survive an exception in one of them.
      this.#arm();
    }
  };

  #reviewLoad(now: number): void {
    const cpuMillis = this.#deps.cpuMillis();
    this.#isAtRest =
      this.#turnsSinceReview < busyTurns && cpuMillis - this.#cpuMillisAtReview < busyCpuMillis;
    this.#turnsSinceReview = 0;
    this.#cpuMillisAtReview = cpuMillis;
    this.#nextReviewMillis = this.#nextDue(restIntervalMillis, now);
  }
}
