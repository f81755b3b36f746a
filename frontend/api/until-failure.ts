// Wraps an optional read that a dialog repeats, so that it stops after its first failure. The
// server logs every request that the user's permissions deny.

/** The result resolves with null from the first failure on. */
export function untilFailure<Inputs extends readonly unknown[], T>(
  read: (...inputs: Inputs) => Promise<T>,
): (...inputs: Inputs) => Promise<T | null> {
  let hasFailed = false;
  const fail = (): null => {
    hasFailed = true;
    return null;
  };
  return async (...inputs) => (hasFailed ? null : read(...inputs).catch(fail));
}
