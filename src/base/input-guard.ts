// Contains an unexpected exception, so that it ends one connection or request, or halts one stream,
// and does not end the process. Decision 0004 says where this is allowed.

import { AssertionError } from "./assert.ts";
import { loggable } from "./loggable.ts";
import { type Result, refused } from "./result.ts";

/**
 * Begins the description of every contained exception. It always indicates a bug, and the fuzzers
 * search logs for it.
 */
export const unexpectedErrorText = "unexpected error while reading input";

/**
 * The failure of a stream that an exception has halted, as clients and /healthz see it. The details
 * are only in the log.
 */
export const haltReason = "halted by an internal error, see the server log";

const fatal: WeakSet<object> = new WeakSet();

/**
 * For an exception that interrupted a change of shared state: no guard further up the stack will
 * contain it.
 */
export function markFatal(error: unknown): unknown {
  if (typeof error === "object" && error !== null) {
    fatal.add(error);
  }
  return error;
}

/**
 * Describes a caught exception in one line for the log. Rethrows it if it shows that the server's
 * own state is broken.
 */
export function containedError(error: unknown): string {
  if (error instanceof AssertionError) {
    throw error;
  }
  return `${unexpectedErrorText}: ${traceUnlessFatal(error)}`;
}

/**
 * Returns the top of an exception's stack in one line. Rethrows the exception if state that all
 * streams share may be broken.
 */
export function traceUnlessFatal(error: unknown): string {
  const isMarked = typeof error === "object" && error !== null && fatal.has(error);
  if (isMarked || error instanceof WebAssembly.RuntimeError) {
    throw error;
  }
  const trace =
    error instanceof Error ? (error.stack ?? error.message) : "a non-Error value was thrown";
  const lines = trace.split("\n", 4).map((line) => line.trim());
  return loggable(lines.join(" "));
}

/**
 * Runs a reader that changes no state. An exception becomes a refusal, which the caller logs like
 * any other.
 */
export function guardedRead<T>(read: () => Result<T, string>): Result<T, string> {
  try {
    return read();
  } catch (error) {
    return refused(containedError(error));
  }
}

/** Whether a refusal came from `containedError`. */
export function isContainedError(refusal: string): boolean {
  return refusal.includes(`${unexpectedErrorText}: `);
}

/** A refusal as a client may see it: the details of a contained exception are only for the log. */
export function withoutDetails(refusal: string): string {
  return isContainedError(refusal) ? unexpectedErrorText : refusal;
}
