// Decides when old journal segments are worth freeing, by rewriting the logs of the groups that still need them.

/** A rewrite must free at least this many times the bytes that it writes. */
const minGain = 4;

export interface SegmentSize {
  readonly number: number;
  readonly bytes: number;
}

export interface GroupNeed {
  /** The oldest segment that the group needs. */
  readonly neededFrom: number;
  readonly rewriteBytes: number;
}

/**
 * Returns the number of the newest segment that is worth freeing together with all older ones, or 0 if there is none. `segments` are
 * in ascending order.
 */
export function lastSegmentToFree(
  segments: readonly SegmentSize[],
  groups: Iterable<GroupNeed>,
  minFreedBytes: number,
): number {
  const costs = new Map<number, number>();
  for (const { neededFrom, rewriteBytes } of groups) {
    costs.set(neededFrom, (costs.get(neededFrom) ?? 0) + rewriteBytes);
  }
  let last = 0;
  let freed = 0;
  let cost = 0;
  for (const { number, bytes } of segments) {
    freed += bytes;
    cost += costs.get(number) ?? 0;
    if (freed >= minFreedBytes && freed >= cost * minGain) {
      // Later segments must pay for their own rewrites.
      last = number;
      freed = 0;
      cost = 0;
    }
  }
  return last;
}
