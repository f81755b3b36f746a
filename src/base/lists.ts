// Operations on lists of any length. Spreading a list into the arguments of a call, as in `push(...list)`, overflows the stack
// when the list is long.

export function pushAll<Item>(list: Item[], items: Iterable<Item>): void {
  for (const item of items) {
    list.push(item);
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
