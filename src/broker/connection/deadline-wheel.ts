// Serves the deadlines of all connections with one timer, using buckets of items by due tick. An
// item is in at most one bucket, so an idle connection costs one field and no timer. Connections
// opened together are due together, so due items are spread over several turns if necessary.

import type { JobQueue } from "../../base/scheduler.ts";
import { Timer } from "../../base/timer.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";

/**
 * The maximum number of items handled in one turn. Each may cause a write at the end of the turn.
 */
const maxDuePerTurn = 250;

/** Only the wheel writes `dueTick`. 0 means that the item has no deadline. */
export interface WheelItem {
  dueTick: number;
}

export class DeadlineWheel<Item extends WheelItem> {
  readonly #clock: Pick<Clock, "monotonicMillis">;
  readonly #timers: Pick<Timers, "after">;
  readonly #tickMillis: number;
  readonly #onDue: (item: Item, nowMillis: number) => void;
  readonly #work: JobQueue;
  readonly #buckets: Map<number, Set<Item>> = new Map();
  /** Expired buckets whose remaining items wait for a later turn. */
  #due: Set<Item>[] = [];
  #armedTick = 0;
  readonly #timer = new Timer();

  constructor(
    clock: Pick<Clock, "monotonicMillis">,
    timers: Pick<Timers, "after">,
    tickMillis: number,
    work: JobQueue,
    onDue: (item: Item, nowMillis: number) => void,
  ) {
    this.#clock = clock;
    this.#work = work;
    this.#timers = timers;
    this.#tickMillis = tickMillis;
    this.#onDue = onDue;
  }

  /**
   * Replaces the item's deadline. It fires no earlier than the monotonic time `atMillis`, and up to
   * one tick later.
   */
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
    this.#timer.stop();
    this.#armedTick = 0;
    this.#buckets.clear();
    this.#due = [];
  }

  #arm(tick: number): void {
    this.#armedTick = tick;
    const wait = Math.max(0, tick * this.#tickMillis - this.#clock.monotonicMillis());
    this.#timer.start(this.#timers, Math.ceil(wait), () => this.#fire());
  }

  #fire(): void {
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
      this.#work.begin("connection deadlines", () => this.#doDue());
    }
    // A callback may have set a deadline and armed an earlier tick.
    if (next > 0 && (this.#armedTick === 0 || next < this.#armedTick)) {
      this.#arm(next);
    }
  }

  /** Handles as many due items as the turn allows. Returns whether there may be more. */
  #doDue(): boolean {
    let left = maxDuePerTurn;
    for (let bucket = this.#due[0]; bucket !== undefined; bucket = this.#due[0]) {
      for (const item of bucket) {
        bucket.delete(item);
        // The deadline may have been cleared or postponed in the meantime.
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
