// Calls back at given wall times, with one timer for any number of deadlines.

import { DeadlineQueue } from "../../base/deadline-queue.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";

/** A timer cannot be set much farther. */
const longestWaitMillis = 24 * 60 * 60 * 1000;
const maxPerTurn = 1000;

export interface ExpiriesDeps {
  readonly clock: Pick<Clock, "wallMillis">;
  readonly timers: Pick<Timers, "after">;
  /** It is forgotten by then. */
  readonly onDue: (id: number) => void;
}

export class Expiries implements Disposable {
  readonly #deps: ExpiriesDeps;
  readonly #deadlines: Map<number, number> = new Map();
  readonly #queue: DeadlineQueue = new DeadlineQueue((id, at) => this.#deadlines.get(id) === at);
  #timer: Disposable | null = null;
  #armedFor = 0;

  constructor(deps: ExpiriesDeps) {
    this.#deps = deps;
  }

  /** At this wall time, in milliseconds; 0 is never. It takes the place of what was set before. */
  set(id: number, atMillis: number): void {
    if (this.#deadlines.delete(id)) {
      this.#queue.noteDead();
    }
    if (atMillis > 0) {
      this.#deadlines.set(id, atMillis);
      this.#queue.add(id, atMillis);
      this.#arm();
    }
  }

  [Symbol.dispose](): void {
    this.#timer?.[Symbol.dispose]();
    this.#deadlines.clear();
    this.#queue.clear();
  }

  #arm(): void {
    const next = this.#queue.next();
    if (next === 0 || (this.#timer !== null && this.#armedFor <= next)) {
      return;
    }
    this.#timer?.[Symbol.dispose]();
    this.#armedFor = next;
    const wait = Math.min(longestWaitMillis, Math.max(0, next - this.#deps.clock.wallMillis()));
    this.#timer = this.#deps.timers.after(wait, () => this.#fire());
  }

  #fire(): void {
    this.#timer = null;
    for (const id of this.#queue.due(this.#deps.clock.wallMillis(), maxPerTurn)) {
      this.#deadlines.delete(id);
      this.#deps.onDue(id);
    }
    this.#arm();
  }
}
