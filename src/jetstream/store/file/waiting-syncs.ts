// Tracks the callers that wait for a sync of messages that were acknowledged without one.

import { TicketQueue } from "../../../base/ticket-queue.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { SegmentedLog } from "../../../storage/log/segmented-log.ts";

export class WaitingSyncs {
  readonly #log: SegmentedLog;
  readonly #timers: Timers;
  readonly #waiting: TicketQueue<() => void> = new TicketQueue();

  constructor(log: SegmentedLog, timers: Timers) {
    this.#log = log;
    this.#timers = timers;
  }

  /**
   * Calls `onDone` once all changes so far are synced. It is never called if the disk fails first.
   */
  add(onDone: () => void): void {
    this.#waiting.add(this.#log.written, onDone);
    this.#log.flush();
    this.advance();
  }

  /**
   * Called after each write or sync. Completes the satisfied waiters, and starts a sync if any
   * remain.
   */
  advance(): void {
    const done = this.#waiting.takeUpTo(this.#log.synced);
    if (done.length > 0) {
      this.#timers.endOfTurn(() => {
        for (const onDone of done) {
          onDone();
        }
      });
    }
    if (this.#waiting.items.length > 0) {
      this.#log.syncWritten();
    }
  }
}
