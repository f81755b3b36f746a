// Runs an asynchronous function for each item of a list, with a bounded number in flight.

/** Requests in flight share the server's syncs. A client connection allows twice as many. */
export const maxConcurrentRequests = 16;

/**
 * Returns the results in the order of the items. It starts no further item after a failure, and
 * rejects only when the running ones have ended.
 */
export async function eachConcurrently<Item, Value>(
  items: Iterable<Item>,
  maxRunning: number,
  work: (item: Item) => Promise<Value>,
): Promise<readonly Value[]> {
  const remaining = [...items].entries();
  const values: Value[] = [];
  const failures: unknown[] = [];
  const run = async (): Promise<void> => {
    for (const [at, item] of remaining) {
      if (failures.length > 0) {
        return;
      }
      try {
        values[at] = await work(item);
      } catch (failure) {
        failures.push(failure);
      }
    }
  };
  await Promise.all(Array.from({ length: maxRunning }, run));
  if (failures.length > 0) {
    throw failures[0];
  }
  return values;
}

/** Like `eachConcurrently`, for work that has one request in flight at a time. */
export function inParallel<Item, Value>(
  items: Iterable<Item>,
  work: (item: Item) => Promise<Value>,
): Promise<readonly Value[]> {
  return eachConcurrently(items, maxConcurrentRequests, work);
}
