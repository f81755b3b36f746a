// Works through lists of any length without growing the stack. Spreading a long list into the
// arguments of a call overflows it, and so does a callback that starts the work on the next item
// when the work on each item completes at once.

export function pushAll<Item>(list: Item[], items: Iterable<Item>): void {
  for (const item of items) {
    list.push(item);
  }
}

/**
 * Empties a list and keeps its storage. For a short list, this is much faster than setting its
 * length, which calls into the runtime.
 */
export function clearList(list: unknown[]): void {
  while (list.length > 0) {
    list.pop();
  }
}

/** Returns the smallest of the numbers and `initial`. */
export function minOf(
  numbers: readonly number[],
  initial: number = Number.POSITIVE_INFINITY,
): number {
  let min = initial;
  for (const number of numbers) {
    min = Math.min(min, number);
  }
  return min;
}

/** Returns the largest of the numbers and `initial`. */
export function maxOf(
  numbers: readonly number[],
  initial: number = Number.NEGATIVE_INFINITY,
): number {
  let max = initial;
  for (const number of numbers) {
    max = Math.max(max, number);
  }
  return max;
}

/**
 * Returns a function that calls `step`. If it is called while `step` is running, the next step
 * starts after that one returns.
 */
export function trampoline(step: () => void): () => void {
  let isRunning = false;
  let isDue = false;
  return () => {
    isDue = true;
    if (isRunning) {
      return;
    }
    isRunning = true;
    try {
      while (isDue) {
        isDue = false;
        step();
      }
    } finally {
      isRunning = false;
    }
  };
}

/** The total length of the parts. */
export function lengthOfAll(parts: readonly Uint8Array[]): number {
  let length = 0;
  for (const part of parts) {
    length += part.length;
  }
  return length;
}

/** Returns how many numbers of an ascending list are less than `limit`. */
export function countBelow(ascending: ArrayLike<number>, limit: number): number {
  let low = 0;
  for (let high = ascending.length; low < high;) {
    const middle = (low + high) >>> 1;
    if ((ascending[middle] ?? 0) < limit) {
      low = middle + 1;
    } else {
      high = middle;
    }
  }
  return low;
}

/**
 * Returns the first whole number from `start` up to `end` that meets a condition, or else `end`.
 * All numbers after it must meet the condition too. Hot paths have their own loops instead.
 */
export function firstWhere(start: number, end: number, isMet: (at: number) => boolean): number {
  let [low, high] = [start, end];
  while (low < high) {
    const middle = low + Math.floor((high - low) / 2);
    if (isMet(middle)) {
      high = middle;
    } else {
      low = middle + 1;
    }
  }
  return low;
}
