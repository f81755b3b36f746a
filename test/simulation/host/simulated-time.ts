// Clock and timers of a simulation: time stands still until somebody lets it go on. What happens at one moment happens in
// the order in which it was armed.

import type { Clock } from "../../../src/ports/clock.ts";
import type { Timers } from "../../../src/ports/timers.ts";

/** A pending timer. A class, because an object literal with a symbol key is several times slower to create. */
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
/** How many steps promises may take in one turn. */
const promiseSteps = 8;

export class SimulatedTime implements Clock, Timers {
  #now: number;
  /** How far the wall clock was set. */
  #wallOffset = 0;
  #order = 0;
  /** The next to happen is the last. */
  #armed: Armed[] = [];
  #turnEnds: (() => void)[] = [];
  readonly #cancel = (armed: Armed): void => {
    const at = this.#placeOf(armed);
    if (this.#armed[at] === armed) {
      this.#armed.splice(at, 1);
    }
  };

  /** `now` is what the monotonic clock begins with. */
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

  /** Somebody works for so long in the middle of a turn: what falls due meanwhile happens behind it. */
  spend(millis: number): void {
    this.#now += millis;
  }

  /** The wall clock jumps; what was armed does not notice. */
  setWall(byMillis: number): void {
    this.#wallOffset += byMillis;
  }

  after(millis: number, action: () => void): Disposable {
    this.#order++;
    const armed = new Armed(this.#now + Math.max(0, millis), this.#order, action, this.#cancel);
    // Most timers are due soon, so their position is near the end.
    const all = this.#armed;
    let at = all.length;
    for (let other = all[at - 1]; other !== undefined && other.due <= armed.due; ) {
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

  /** Timers that would still go off. */
  get armedCount(): number {
    return this.#armed.length;
  }

  /** Everything that waits for the end of this turn, and what that causes. */
  turn(): void {
    for (let round = 0; this.#turnEnds.length > 0; round++) {
      if (round > 1000) {
        throw new Error("the turn does not end");
      }
      const ends = this.#turnEnds;
      this.#turnEnds = [];
      for (const end of ends) {
        end();
      }
    }
  }

  /** Time goes on, and what falls due happens in order, each in a turn of its own. Promises do not go on meanwhile. */
  advance(millis: number): void {
    const end = this.#now + millis;
    this.turn();
    while (this.#happen(end)) {
      this.turn();
    }
    this.#now = end;
  }

  /** The same, and promises that were resolved go on. */
  async run(millis: number): Promise<void> {
    const end = this.#now + millis;
    await this.#settle();
    while (this.#happen(end)) {
      await this.#settle();
    }
    this.#now = end;
  }

  /** Lets time go on until `isDone`; false when nothing is left to happen before that. */
  async until(isDone: () => boolean): Promise<boolean> {
    await this.#settle();
    while (!isDone()) {
      if (!this.#happen(Number.POSITIVE_INFINITY)) {
        return false;
      }
      await this.#settle();
    }
    return true;
  }

  /** Nothing that was armed will happen: the process is gone. */
  forget(): void {
    this.#armed = [];
    this.#turnEnds = [];
  }

  /** What is due next, if that is not after `end`. */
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

  /** Where it stands, or would. */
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
