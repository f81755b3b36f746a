// What our code throws where the runtime called it. It must end the process, since the state that broke would go on being
// used; but while a program's top-level await waits, Bun only prints it.

/** Hands the fault to whoever listens for uncaught ones, else to the runtime, and ends the process behind its report. */
export function throwAsLast(error: unknown): never {
  if (process.listenerCount("uncaughtException") === 0 && !isTestRun()) {
    process.nextTick(() => process.exit(1));
  }
  throw error;
}

/** A test run reports what is thrown as the failure of a test, and goes on with the others. */
function isTestRun(): boolean {
  return process.env["NODE_ENV"] === "test";
}

/** For callbacks that the runtime gets. */
export function exitingOnError(action: () => void): void {
  try {
    action();
  } catch (error) {
    throwAsLast(error);
  }
}
