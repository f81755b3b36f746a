// Provides assertions. A failed assertion is a bug in the server: it ends the process or halts one
// stream (decision 0004). Assertions stay enabled in production. Do not use them to validate
// external input.

export class AssertionError extends Error {
  override name = "AssertionError";
}

/** The message is built even when the assertion passes, so use a constant string on hot paths. */
export function assert(condition: boolean, what: string): asserts condition {
  if (!condition) {
    throw new AssertionError(what);
  }
}

/**
 * Returns a value that an invariant guarantees, such as an array's element. A default like `?? 0`
 * would hide the bug instead.
 */
export function required<T>(value: T | null | undefined, what: string): T {
  assert(value !== undefined && value !== null, what);
  return value;
}

/** Use in the default case of a switch over a union, so that a missing case is a compile error. */
export function unreachable(value: never): never {
  throw new AssertionError(`unreachable: ${JSON.stringify(value)}`);
}
