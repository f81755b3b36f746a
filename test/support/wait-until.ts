// Provides helpers that wait for another process by polling a condition with a timeout, instead of
// sleeping for a fixed time.

/**
 * Polls `answer` and returns the first result that is not false, null or undefined. Throws on a
 * timeout.
 */
export async function waitUntil<T>(
  what: string,
  answer: () => T | false | null | undefined | Promise<T | false | null | undefined>,
  limitMillis = 5000,
  askAgainMillis = 10,
): Promise<T> {
  const end = performance.now() + limitMillis;
  for (;;) {
    const value = await answer();
    if (value !== false && value !== null && value !== undefined) {
      return value;
    }
    if (performance.now() > end) {
      throw new Error(`${what}: not within ${limitMillis} ms`);
    }
    await Bun.sleep(askAgainMillis);
  }
}

/** Returns the promise's result, or throws an error that names `what` on a timeout. */
export async function within<T>(what: string, promise: Promise<T>, limitMillis = 5000): Promise<T> {
  const late = Promise.withResolvers<never>();
  const timer = setTimeout(() => {
    late.reject(new Error(`${what}: not within ${limitMillis} ms`));
  }, limitMillis);
  try {
    return await Promise.race([promise, late.promise]);
  } finally {
    clearTimeout(timer);
  }
}
