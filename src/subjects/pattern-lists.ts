// Compares patterns with lists of patterns, without comparing every pair. The index of a long list
// is kept as long as the list, so a list must not change between calls.

import { ListIndex } from "./list-index.ts";
import { collide, isSubset } from "./overlap.ts";
import type { OverlapBudget } from "./overlap-budget.ts";
import { PatternTrie } from "./pattern-trie.ts";

/** This many patterns are looked up one by one. More are compared as a trie. */
const maxSingleLookups = 4;

const patterns: ListIndex<string> = new ListIndex((pattern) => pattern);

/** Returns the patterns of the list that overlap `pattern`, in the order of the list. */
export function overlappingIn(list: readonly string[], pattern: string): string[] {
  return patterns.candidates(list, pattern).filter((one) => collide(one, pattern));
}

/** Returns the patterns of the list of which `pattern` is a subset, in the order of the list. */
export function coveringIn(list: readonly string[], pattern: string): string[] {
  return patterns.coveringCandidates(list, pattern).filter((one) => isSubset(pattern, one));
}

/** Whether some subject matches a pattern of both lists, or the budget is exhausted. */
export function listsOverlap(
  first: readonly string[],
  second: readonly string[],
  budget?: OverlapBudget,
): boolean {
  const few = first.length <= second.length ? first : second;
  const many = few === first ? second : first;
  return few.length <= maxSingleLookups
    ? few.some((pattern) => patterns.candidates(many, pattern).some((one) => collide(one, pattern)))
    : PatternTrie.of(few).collides(many, budget);
}
