// Logs the fields that the fabric's guard rejects. A mapping or an import can cause a rejection
// for every message, so the lines are limited in rate.

import { loggable } from "../base/loggable.ts";
import type { Clock } from "../ports/clock.ts";
import type { Log } from "../ports/log.ts";

const minIntervalMillis = 1000;

export function rejectedFieldLogger(clock: Clock, log: Log): (field: string) => void {
  let nextMillis = Number.NEGATIVE_INFINITY;
  let unlogged = 0;
  return (field) => {
    const now = clock.monotonicMillis();
    if (now < nextMillis) {
      unlogged++;
      return;
    }
    const others = unlogged === 0 ? "" : ` (${unlogged} more since the last report)`;
    log.warn(
      `Dropped a message or subscription: the subject or queue name "${loggable(field)}" contains whitespace${others}`,
    );
    nextMillis = now + minIntervalMillis;
    unlogged = 0;
  };
}
