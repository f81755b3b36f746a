// Provides the clock and timers of a simulation. Time only passes when the test advances it. Timers
// that are due at the same moment fire in the order in which they were set.

import { Scheduler } from "../../../src/base/scheduler.ts";
import type { Clock } from "../../../src/ports/clock.ts";
import type { Timers } from "../../../src/ports/timers.ts";

/**
 * A pending timer. A class, because an object literal with a symbol key is several times slower to
 * create.
 */
class Armed implements Disposable {
  readonly due: number;
  readonly order: number;
  readonly action: () => void;
  readonly #cancel: (armed: Armed) => void;

  constructor(due: number, order: number, action: () => void, cancel: (armed: Armed) => void) {
    this.due = due;
    this.order = order;
    this.action = action;
    this.#cancel = cancel;
  }

  [Symbol.dispose](): void {
    this.#cancel(this);
  }
}

const startMillis = 1_795_390_340_000;
/** The number of microtask steps that promises may take in one turn. */
const promiseSteps = 8;
const maxIdleTurns = 10;

export class SimulatedTime implements Clock, Timers {
  scheduler: Scheduler = new Scheduler(this, this);
  #now: number;
  /** The total adjustment made to the wall clock. */
  #wallOffset = 0;
  #order = 0;
  /** Pending timers, sorted so that the next to fire is last. */
  #armed: Armed[] = [];
  #turnEnds: (() => void)[] = [];
  readonly #cancel = (armed: Armed): void => {
    const at = this.#placeOf(armed);
    if (this.#armed[at] === armed) {
      this.#armed.splice(at, 1);
    }
  };

  /** `now` is the initial value of the monotonic clock. */
  constructor(now = 1000) {
    this.#now = now;
  }

  wallMillis(): number {
    return Math.trunc(startMillis + this.#wallOffset + this.#now);
  }

  wallNanos(): bigint {
    return BigInt(Math.trunc((startMillis + this.#wallOffset + this.#now) * 1000)) * 1000n;
  }

  monotonicMillis(): number {
    return this.#now;
  }

  /** Simulates blocking work within a turn. Timers that become due meanwhile fire afterwards. */
  spend(millis: number): void {
    this.#now += millis;
  }

  /** Steps the wall clock. Pending timers are not affected. */
  setWall(byMillis: number): void {
    this.#wallOffset += byMillis;
  }

  after(millis: number, action: () => void): Disposable {
    this.#order++;
    const armed = new Armed(this.#now + Math.max(0, millis), this.#order, action, this.#cancel);
    // Most timers are due soon, so their position is near the end.
    const all = this.#armed;
    let at = all.length;
    for (let other = all[at - 1]; other !== undefined && other.due <= armed.due;) {
      all[at] = other;
      at--;
      other = at > 0 ? all[at - 1] : undefined;
    }
    all[at] = armed;
    return armed;
  }

  every(millis: number, action: () => void): Disposable {
    let armed: Disposable | null = null;
    let isOver = false;
    const again = (): void => {
      armed = this.after(Math.max(millis, 1), () => {
        again();
        if (!isOver) {
          action();
        }
      });
    };
    again();
    return {
      [Symbol.dispose]: () => {
        isOver = true;
        armed?.[Symbol.dispose]();
        armed = null;
      },
    };
  }

  endOfTurn(action: () => void): void {
    this.#turnEnds.push(action);
  }

  /** The number of pending timers. */
  get armedCount(): number {
    return this.#armed.length;
  }

  /** Runs all end-of-turn callbacks, including those that they schedule. */
  turn(): void {
    for (let round = 0; this.#turnEnds.length > 0; round++) {
      if (round > 1000) {
        throw new Error("the turn does not end");
      }
      this.singleTurn();
    }
  }

  /** Runs only the end-of-turn callbacks that are already scheduled. */
  singleTurn(): void {
    const ends = this.#turnEnds;
    this.#turnEnds = [];
    for (const end of ends) {
      end();
    }
  }

  /**
   * Advances time and fires due timers in order, each in its own turn. Promise callbacks do not run
   * meanwhile.
   */
  advance(millis: number): void {
    const end = this.#now + millis;
    this.turn();
    while (this.#happen(end)) {
      this.turn();
    }
    this.#now = end;
  }

  /** Like `advance`, but also runs the callbacks of settled promises. */
  async run(millis: number): Promise<void> {
    const end = this.#now + millis;
    await this.#settle();
    while (this.#happen(end)) {
      await this.#settle();
    }
    this.#now = end;
  }

  /** Advances time until `isDone` returns true. Returns false if no timers remain before that. */
  async until(isDone: () => boolean): Promise<boolean> {
    await this.#settle();
    let idleTurns = 0;
    while (!isDone()) {
      // With no timer left, a long chain of promises may still be under way.
      idleTurns = this.#happen(Number.POSITIVE_INFINITY) ? 0 : idleTurns + 1;
      if (idleTurns > maxIdleTurns) {
        return false;
      }
      await this.#settle();
    }
    return true;
  }

  /** Drops all timers and end-of-turn callbacks, as when the process ends. */
  forget(): void {
    this.scheduler = new Scheduler(this, this);
    this.#armed = [];
    this.#turnEnds = [];
  }

  /** Fires the next timer, unless it is due after `end`. */
  #happen(end: number): boolean {
    const next = this.#armed.at(-1);
    if (next === undefined || next.due > end) {
      return false;
    }
    this.#armed.pop();
    this.#now = Math.max(this.#now, next.due);
    next.action();
    return true;
  }

  /** Returns the index at which the timer is stored, or would be inserted. */
  #placeOf(armed: Armed): number {
    let [low, high] = [0, this.#armed.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const other = this.#armed[middle];
      if (other !== undefined && isEarlier(armed, other)) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }

  async #settle(): Promise<void> {
    do {
      this.turn();
      for (let step = 0; step < promiseSteps; step++) {
        await Promise.resolve();
      }
    } while (this.#turnEnds.length > 0);
  }
}

function isEarlier(one: Armed, other: Armed): boolean {
  return one.due < other.due || (one.due === other.due && one.order < other.order);
}
