// Contains an unexpected exception that was thrown while input from outside was decoded or validated, so that it ends one
// connection or request and not the process. Decision 0004 says where this is allowed.

import { AssertionError } from "./assert.ts";
import { loggable } from "./loggable.ts";
import { type Result, refused } from "./result.ts";

/** Begins the description of every contained exception. It always indicates a bug, and the fuzzers search logs for it. */
export const unexpectedErrorText = "unexpected error while reading input";

const fatal: WeakSet<object> = new WeakSet();

/** For an exception that interrupted a change of shared state: no guard further up the stack will contain it. */
export function markFatal(error: unknown): unknown {
  if (typeof error === "object" && error !== null) {
    fatal.add(error);
  }
  return error;
}

/** Describes a caught exception in one line for the log. Rethrows it if it shows that the server's own state is broken. */
export function containedError(error: unknown): string {
  const isFatal =
    error instanceof AssertionError ||
    error instanceof WebAssembly.RuntimeError ||
    (typeof error === "object" && error !== null && fatal.has(error));
  if (isFatal) {
    throw error;
  }
  const trace =
    error instanceof Error ? (error.stack ?? error.message) : "a non-Error value was thrown";
  const lines = trace.split("\n", 4).map((line) => line.trim());
  return `${unexpectedErrorText}: ${loggable(lines.join(" "))}`;
}

/** Runs a reader that changes no state. An exception becomes a refusal, which the caller logs like any other. */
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
