// Runs long work that is written as a generator and yields between short steps. The caller chooses whether it runs to completion
// at once or is spread over several turns of the event loop.

import type { TurnClock } from "./turn-budget.ts";
import type { TurnWork } from "./turn-work.ts";

/** A computation that yields at each point where it may be paused. */
export type Gradual<T> = Generator<undefined, T, undefined>;

/** Runs the work to completion synchronously, for callers that cannot wait or know that the work is small. */
export function atOnce<T>(work: Gradual<T>): T {
  for (;;) {
    const part = work.next();
    if (part.done === true) {
      return part.value;
    }
  }
}

/** Runs at least one step of the work, and further ones until it ends or this time has passed. */
export function runFor<T>(
  work: Gradual<T>,
  clock: TurnClock,
  millis: number,
): IteratorResult<undefined, T> {
  const until = clock.monotonicMillis() + millis;
  let part = work.next();
  while (part.done !== true && clock.monotonicMillis() < until) {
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

/** Runs the work for as long as each turn's time budget allows, starting in the current turn. It is dropped when it is no longer wanted. */
export function inTurns(work: Gradual<void>, turns: TurnWork, isWanted?: () => boolean): void {
  turns.begin(() => {
    do {
      if (isWanted?.() === false || work.next().done === true) {
        return false;
      }
    } while (!turns.isSpent);
    return true;
  });
}

/** Like `inTurns`, but returns a promise that settles with the work's result or exception. That of dropped work never settles. */
export function overTurns<T>(
  work: Gradual<T>,
  turns: TurnWork,
  isWanted?: () => boolean,
): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>();
  inTurns(settling(work, resolve, reject), turns, isWanted);
  return promise;
}

function* settling<T>(
  work: Gradual<T>,
  resolve: (value: T) => void,
  reject: (failure: unknown) => void,
): Gradual<void> {
  try {
    resolve(yield* work);
  } catch (failure) {
    reject(failure);
  }
}
