// Defines the interface for timers. Disposing a timer cancels it.

import type { Scheduler } from "../base/scheduler.ts";

export interface Timers {
  /** Runs long work in steps. An event loop has one scheduler, which the servers of a process share. */
  readonly scheduler: Scheduler;
  /** One call after at least `millis`. */
  after(millis: number, action: () => void): Disposable;
  /** A call every `millis` until disposed. */
  every(millis: number, action: () => void): Disposable;
  /** Calls `action` once, after all sockets that are readable in this turn have been processed. Cannot be cancelled. */
  endOfTurn(action: () => void): void;
}
