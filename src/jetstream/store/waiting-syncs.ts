// Tracks the callers that wait for a sync of messages that were acknowledged without one.

import type { Timers } from "../../ports/timers.ts";

export interface SyncedLog {
  readonly written: number;
  readonly synced: number;
  flush(): void;
  syncWritten(): void;
}

interface Waiting {
  readonly ticket: number;
  readonly onDone: () => void;
}

export class WaitingSyncs {
  readonly #timers: Timers;
  #all: Waiting[] = [];

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Calls `onDone` once all changes so far are synced. It is never called if the disk fails first. */
  add(log: SyncedLog, onDone: () => void): void {
    this.#all.push({ ticket: log.written, onDone });
    log.flush();
    this.goOn(log);
  }

  /** Called after each write or sync. Completes the satisfied waiters, and starts a sync if any remain. */
  goOn(log: SyncedLog): void {
    const done = this.#all.filter(({ ticket }) => ticket <= log.synced);
    if (done.length > 0) {
      this.#all = this.#all.filter((one) => !done.includes(one));
      this.#timers.endOfTurn(() => {
        for (const { onDone } of done) {
          onDone();
        }
      });
    }
    if (this.#all.length > 0) {
      log.syncWritten();
    }
  }
}
