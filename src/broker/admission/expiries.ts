// Calls back at given wall times, with one timer for any number of deadlines.

import { DeadlineQueue } from "../../base/deadline-queue.ts";
import type { Gradual } from "../../base/gradual.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Timers } from "../../ports/timers.ts";

/** The longest single wait, because timers have a maximum delay. */
const longestWaitMillis = 24 * 60 * 60 * 1000;

export interface ExpiriesDeps {
  readonly clock: Pick<Clock, "wallMillis">;
  readonly timers: Pick<Timers, "after" | "scheduler">;
  /** The deadline has already been removed when this is called. */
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

  /** Sets the deadline as a wall time in milliseconds, replacing any earlier one. 0 means never. */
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
    const { timers } = this.#deps;
    this.#timer = timers.after(wait, () =>
      timers.scheduler.connections.run("expired credentials", this.#fire()),
    );
  }

  *#fire(): Gradual<void> {
    for (;;) {
      const [id] = this.#queue.due(this.#deps.clock.wallMillis(), 1);
      if (id === undefined) {
        break;
      }
      this.#deadlines.delete(id);
      this.#deps.onDue(id);
      yield;
    }
    this.#timer?.[Symbol.dispose]();
    this.#timer = null;
    this.#arm();
  }
}
