// Decides from the state of a work queue's consumers whether a job is finished
// (docs/internals/work-queues.md).

import type { MessageView } from "../../store/message-view.ts";
import type { FilterGroup } from "../filter-groups.ts";
import type { StreamListener } from "../stream-listener.ts";

/** Whether a work queue's listener is a running consumer that does not feed a mirror or source. */
export function isWorker(listener: StreamListener): boolean {
  return listener.isSourcing !== true && listener.provesAcknowledged !== undefined;
}

/**
 * Whether a worker proves that it has acknowledged the job. A copy's acknowledgement counts only if
 * no worker's filter matches, because the job may have been skipped, and none did within the last
 * hour. `isJustCopied` is set while a copy acknowledges the job, which its state may not show yet.
 */
export function isFinished(
  groups: readonly FilterGroup[],
  job: MessageView,
  isJustCopied: boolean,
): boolean {
  let hasWorker = false;
  let reservations: StreamListener["reservations"];
  let isCopied = isJustCopied;
  for (const group of groups) {
    for (const listener of group.listeners) {
      if (!isWorker(listener)) {
        isCopied ||= listener.provesAcknowledged?.(job) === true;
        reservations ??= listener.reservations;
      } else if (listener.provesAcknowledged?.(job) === true) {
        return true;
      } else {
        hasWorker = true;
      }
    }
  }
  return isCopied && !hasWorker && reservations?.reserves(job) !== true;
}
