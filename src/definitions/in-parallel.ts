// Runs an asynchronous function for each item of a list, with a bounded number in flight.

/** Requests in flight share the server's syncs. A client connection allows twice as many. */
export const maxConcurrentRequests = 16;

export async function inParallel<Item, Value>(
  items: readonly Item[],
  work: (item: Item) => Promise<Value>,
): Promise<readonly Value[]> {
  const values: Value[] = [];
  const remaining = items.entries();
  const worker = async (): Promise<void> => {
    for (const [at, item] of remaining) {
      values[at] = await work(item);
    }
  };
  await Promise.all(Array.from({ length: maxConcurrentRequests }, worker));
  return values;
}
