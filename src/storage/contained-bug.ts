// Turns an exception in the background work of a log or journal into the reason for its failure, so
// that a broken invariant stops that asset and not the process (decision 0045).

import { haltReason, traceUnlessFatal } from "../base/input-guard.ts";
import { ServerError } from "../base/server-error.ts";
import type { Log } from "../ports/log.ts";

/** Logs an exception that is a bug. Rethrows it if state that all assets share may be broken. */
export function failureReasonOf(error: unknown, log: Log, path: string): string {
  if (error instanceof ServerError) {
    return error.message;
  }
  log.error(`JetStream: ${path} halted by an internal error: ${traceUnlessFatal(error)}`);
  return haltReason;
}
