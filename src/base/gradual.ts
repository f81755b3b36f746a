// Runs long work that is written as a generator and yields between short steps. The caller chooses
// whether it runs to completion at once or is spread over several turns by the scheduler.

/** A computation that yields at each point where it may be paused. */
export type Gradual<T> = Generator<undefined, T, undefined>;

/**
 * Runs the work to completion synchronously, for callers that cannot wait or know that the work is
 * small.
 */
export function atOnce<T>(work: Gradual<T>): T {
  for (;;) {
    const part = work.next();
    if (part.done === true) {
      return part.value;
    }
  }
}

/** Runs at least one step of the work, and further ones until it ends or the time is spent. */
export function runWithin<T>(
  work: Gradual<T>,
  time: { readonly isSpent: boolean },
): IteratorResult<undefined, T> {
  let part = work.next();
  while (part.done !== true && !time.isSpent) {
    part = work.next();
  }
  return part;
}

/** Builds a map keyed by `keyOf`. The last item with a given key wins. */
export function* mapBy<Key, Item>(
  items: Iterable<Item>,
  keyOf: (item: Item) => Key,
): Gradual<Map<Key, Item>> {
  const map = new Map<Key, Item>();
  for (const item of items) {
    map.set(keyOf(item), item);
    yield;
  }
  return map;
}

/** Visits every item, and yields after each full batch. */
export function* forEachInBatches<Item>(
  items: Iterable<Item>,
  batchSize: number,
  visit: (item: Item) => void,
): Gradual<void> {
  let visited = 0;
  for (const item of items) {
    visit(item);
    visited += 1;
    if (visited % batchSize === 0) {
      yield;
    }
  }
}
