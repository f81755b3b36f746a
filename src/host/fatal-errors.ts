// Ends the process when a callback invoked by the runtime throws. The server's state may be corrupt
// at that point, but Bun only prints the exception while a top-level await is pending.

/**
 * Rethrows the error. If there is no uncaughtException listener, also exits the process after the
 * runtime has reported it.
 */
export function rethrowFatal(error: unknown): never {
  if (process.listenerCount("uncaughtException") === 0 && !isTestRun()) {
    process.nextTick(() => process.exit(1));
  }
  throw error;
}

/** The test runner reports an exception as a failed test and must continue with the other tests. */
function isTestRun(): boolean {
  return process.env["NODE_ENV"] === "test";
}

/** Runs `action` and treats an exception as fatal. Use it for callbacks passed to the runtime. */
export function exitingOnError(action: () => void): void {
  try {
    action();
  } catch (error) {
    rethrowFatal(error);
  }
}
