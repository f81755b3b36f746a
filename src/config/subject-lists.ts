// Compares lists of subject patterns, such as the subjects of a stream or the filters of a
// consumer.

import { collide, intersection, isSubset } from "../subjects/overlap.ts";

/** Whether each pattern of `inner` is a subset of one pattern of `outer`. */
export function coversAll(outer: readonly string[], inner: readonly string[]): boolean {
  const same = new Set(outer);
  return inner.every((pattern) => same.has(pattern) || outer.some((of) => isSubset(pattern, of)));
}

/** Whether some subject matches a pattern of both lists. */
export function shareSubjects(first: readonly string[], second: readonly string[]): boolean {
  return first.some((one) => second.some((other) => collide(one, other)));
}

/** Returns the patterns of the subjects that match a pattern of both lists. */
export function commonSubjects(first: readonly string[], second: readonly string[]): string[] {
  return first.flatMap((one) => second.flatMap((other) => intersection(one, other) ?? []));
}
