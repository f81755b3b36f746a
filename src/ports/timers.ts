// Defines the interface for timers. Disposing a timer cancels it.

import type { Scheduler } from "../base/scheduler.ts";

export interface Timers {
  /**
   * Runs long work in steps. An event loop has one scheduler, which the servers of a process share.
   */
  readonly scheduler: Scheduler;
  /** One call after at least `millis`. */
  after(millis: number, action: () => void): Disposable;
  /**
   * A call every `millis` until disposed. The "shared" schedule is for the few tasks that run as
   * long as the server does. The host may then shorten a wait to share a wake-up, and lengthen it
   * to at most a second while the process is at rest. A host that does so passes the wait that it
   * had planned.
   */
  every(millis: number, action: (plannedMillis?: number) => void, schedule?: "shared"): Disposable;
  /**
   * Calls `action` once, after all sockets that are readable in this turn have been processed.
   * Cannot be cancelled.
   */
  endOfTurn(action: () => void): void;
}
