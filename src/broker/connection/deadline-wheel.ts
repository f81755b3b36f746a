// One timer for the deadlines of all connections: buckets of items by due tick. An item is in at most one bucket, so
// a connection without business costs one field here and no timer. Who came together is due together: what the turn has no
// time for is done in the next ones. It does not know what is due.

import type { TurnClock } from "../../base/turn-budget.ts";
import type { TurnWork } from "../../base/turn-work.ts";
import type { Timers } from "../../ports/timers.ts";

/** Items of one turn: what is done for them may make as many writes at its end. */
const maxDuePerTurn = 250;

/** Held by whoever waits in a wheel; the wheel alone writes it. 0 is not waiting. */
export interface WheelItem {
  dueTick: number;
}

export class DeadlineWheel<Item extends WheelItem> {
  readonly #clock: TurnClock;
  readonly #timers: Pick<Timers, "after">;
  readonly #tickMillis: number;
  readonly #onDue: (item: Item, nowMillis: number) => void;
  readonly #work: TurnWork;
  readonly #buckets: Map<number, Set<Item>> = new Map();
  /** Their tick is over, and some of their items wait for a turn. */
  #due: Set<Item>[] = [];
  #armedTick = 0;
  #timer: Disposable | null = null;

  constructor(
    clock: TurnClock,
    timers: Pick<Timers, "after">,
    tickMillis: number,
    work: TurnWork,
    onDue: (item: Item, nowMillis: number) => void,
  ) {
    this.#clock = clock;
    this.#work = work;
    this.#timers = timers;
    this.#tickMillis = tickMillis;
    this.#onDue = onDue;
  }

  /** Not before `atMillis` of the monotonic clock, at most a tick later. Replaces the item's deadline. */
  set(item: Item, atMillis: number): void {
    const tick = Math.max(1, Math.ceil(atMillis / this.#tickMillis));
    if (item.dueTick === tick) {
      return;
    }
    this.clear(item);
    let bucket = this.#buckets.get(tick);
    if (bucket === undefined) {
      bucket = new Set();
      this.#buckets.set(tick, bucket);
    }
    bucket.add(item);
    item.dueTick = tick;
    if (this.#armedTick === 0 || tick < this.#armedTick) {
      this.#arm(tick);
    }
  }

  clear(item: Item): void {
    const bucket = this.#buckets.get(item.dueTick);
    if (bucket?.delete(item) && bucket.size === 0) {
      this.#buckets.delete(item.dueTick);
    }
    item.dueTick = 0;
  }

  stop(): void {
    this.#timer?.[Symbol.dispose]();
    this.#timer = null;
    this.#armedTick = 0;
    this.#buckets.clear();
    this.#due = [];
  }

  #arm(tick: number): void {
    this.#timer?.[Symbol.dispose]();
    this.#armedTick = tick;
    const wait = Math.max(0, tick * this.#tickMillis - this.#clock.monotonicMillis());
    this.#timer = this.#timers.after(Math.ceil(wait), () => this.#fire());
  }

  #fire(): void {
    this.#timer = null;
    this.#armedTick = 0;
    const nowTick = this.#nowTick();
    const isAtWork = this.#due.length > 0;
    let next = 0;
    for (const [tick, bucket] of this.#buckets) {
      if (tick <= nowTick) {
        this.#buckets.delete(tick);
        this.#due.push(bucket);
      } else if (next === 0 || tick < next) {
        next = tick;
      }
    }
    if (!isAtWork) {
      this.#work.begin(() => this.#doDue());
    }
    // What was set meanwhile may have armed an earlier tick.
    if (next > 0 && (this.#armedTick === 0 || next < this.#armedTick)) {
      this.#arm(next);
    }
  }

  /** As many as the turn has time for. Gives whether there are more. */
  #doDue(): boolean {
    let left = maxDuePerTurn;
    for (let bucket = this.#due[0]; bucket !== undefined; bucket = this.#due[0]) {
      for (const item of bucket) {
        bucket.delete(item);
        // It may have been cleared or put off meanwhile.
        if (item.dueTick > 0 && item.dueTick <= this.#nowTick()) {
          item.dueTick = 0;
          this.#onDue(item, this.#clock.monotonicMillis());
        }
        left--;
        if (left === 0 || this.#work.isSpent) {
          return true;
        }
      }
      this.#due.shift();
    }
    return false;
  }

  #nowTick(): number {
    return Math.floor(this.#clock.monotonicMillis() / this.#tickMillis);
  }
}
