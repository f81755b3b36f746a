// Delays the consumers' state writes that no client waits for, so that those of all consumers share
// a turn and its sync.

import type { JobQueue } from "../../base/scheduler.ts";
import type { Timers } from "../../ports/timers.ts";

const delayMillis = 100;

/** Returns a function that queues its argument after up to `delayMillis`. */
export function delayedWrites(timers: Timers, jobs: JobQueue): (write: () => void) => void {
  const waiting: (() => void)[] = [];
  const release = (): void => {
    for (const write of waiting.splice(0)) {
      jobs.add("consumer state", write);
    }
  };
  return (write) => {
    if (waiting.push(write) === 1) {
      timers.after(delayMillis, release);
    }
  };
}
