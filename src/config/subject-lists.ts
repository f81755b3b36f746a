// Compares lists of subject patterns, such as the subjects of a stream or the filters of a
// consumer.

import { intersection } from "../subjects/overlap.ts";
import { coveringIn, listsOverlap, overlappingIn } from "../subjects/pattern-lists.ts";
import { isValidSubscription } from "../subjects/subject.ts";

/** Whether each pattern of `inner` is a subset of one pattern of `outer`. */
export function coversAll(outer: readonly string[], inner: readonly string[]): boolean {
  return inner.every((pattern) =>
    isValidSubscription(pattern) ? coveringIn(outer, pattern).length > 0 : outer.includes(pattern),
  );
}

/** Whether some subject matches a pattern of both lists. */
export function shareSubjects(first: readonly string[], second: readonly string[]): boolean {
  return listsOverlap(first, second);
}

/** Returns the patterns of the subjects that match a pattern of both lists. */
export function commonSubjects(first: readonly string[], second: readonly string[]): string[] {
  return first.flatMap((one) =>
    overlappingIn(second, one).flatMap((other) => intersection(one, other) ?? []),
  );
}

/** Whether two patterns of the list overlap. */
export function overlapEachOther(patterns: readonly string[]): boolean {
  return patterns.some((pattern) => overlappingIn(patterns, pattern).length > 1);
}

/** Leaves out the patterns that another one covers, because the server rejects such a list. */
export function widestOf(patterns: readonly string[]): readonly string[] {
  const distinct = [...new Set(patterns)];
  return distinct.filter((one) => coveringIn(distinct, one).every((other) => other === one));
}
