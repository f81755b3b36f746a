// Tracks the callers that wait for a sync of messages that were acknowledged without one.

import type { Timers } from "../../ports/timers.ts";
import type { SegmentedLog } from "../../storage/log/segmented-log.ts";

interface Waiting {
  readonly ticket: number;
  readonly onDone: () => void;
}

export class WaitingSyncs {
  readonly #log: SegmentedLog;
  readonly #timers: Timers;
  #all: Waiting[] = [];

  constructor(log: SegmentedLog, timers: Timers) {
    this.#log = log;
    this.#timers = timers;
  }

  /** Calls `onDone` once all changes so far are synced. It is never called if the disk fails first. */
  add(onDone: () => void): void {
    this.#all.push({ ticket: this.#log.written, onDone });
    this.#log.flush();
    this.advance();
  }

  /** Called after each write or sync. Completes the satisfied waiters, and starts a sync if any remain. */
  advance(): void {
    if (this.#all.length === 0) {
      return;
    }
    const done = this.#all.filter(({ ticket }) => ticket <= this.#log.synced);
    if (done.length > 0) {
      this.#all = this.#all.filter((one) => !done.includes(one));
      this.#timers.endOfTurn(() => {
        for (const { onDone } of done) {
          onDone();
        }
      });
    }
    if (this.#all.length > 0) {
      this.#log.syncWritten();
    }
  }
}
