// Delays a journal batch that has only changes of groups with write caching. No acknowledgement
// waits for such a batch, and fewer, larger writes cost less CPU time and fewer of the device's
// operations.

import { Timer } from "../../base/timer.ts";
import type { Timers } from "../../ports/timers.ts";
import { sizeOf } from "../../raft/entry.ts";
import type { Changes } from "../../raft/member-store.ts";

/** Cached changes are written after this time, or when their entries reach this size. */
const maxCachedMillis = 25;
const maxCachedBytes = 512 * 1024;

export class BatchDelay {
  /** True if the pending batch should be written as soon as the journal is free. */
  isDue = false;
  readonly #timers: Timers;
  readonly #onTimer: () => void;
  readonly #timer = new Timer();
  #bytes = 0;

  constructor(timers: Timers, onDue: () => void) {
    this.#timers = timers;
    this.#onTimer = (): void => {
      this.isDue = true;
      onDue();
    };
  }

  /** `changes` is null for anything else that the batch must store. */
  add(changes: Changes | null): void {
    if (changes?.isCached !== true) {
      this.isDue = true;
      return;
    }
    for (const write of changes.writes) {
      this.#bytes += write.kind === "entries" ? sizeOf(write.entries) : 0;
    }
    this.isDue ||= this.#bytes >= maxCachedBytes;
    if (!this.isDue) {
      this.#timer.ensure(this.#timers, maxCachedMillis, this.#onTimer);
    }
  }

  written(): void {
    this.#timer.stop();
    this.#bytes = 0;
    this.isDue = false;
  }
}
