// Uses the first and last sequences of subjects to narrow a search, and updates them when a lost message is restored.

import type { SubjectTree } from "../../subjects/subject-tree.ts";

/** After this many subjects, the attempt to narrow a search is abandoned. */
const maxBounds = 4096;

type EachEntry = (visit: (entry: number) => boolean) => void;

/** Returns the lowest sequence at or after `from` that one of the subjects may have, or 0 if there is none. */
export function firstPossible(subjects: SubjectTree, each: EachEntry, from: number): number {
  let lowest = 0;
  let left = maxBounds;
  each((entry) => {
    left--;
    if (subjects.last(entry) >= from) {
      const first = Math.max(subjects.first(entry), from);
      lowest = lowest === 0 ? first : Math.min(lowest, first);
    }
    if (left === 0) {
      lowest = from;
    }
    return left > 0 && lowest !== from;
  });
  return lowest;
}

/** Returns the highest sequence at or before `upTo` that one of the subjects may have, or 0 if there is none. */
export function lastPossible(subjects: SubjectTree, each: EachEntry, upTo: number): number {
  let highest = 0;
  let left = maxBounds;
  each((entry) => {
    left--;
    if (subjects.first(entry) <= upTo) {
      highest = Math.max(highest, Math.min(subjects.last(entry), upTo));
    }
    if (left === 0) {
      highest = upTo;
    }
    return left > 0 && highest !== upTo;
  });
  return highest;
}

/** Widens the subject's bounds to include the sequence, and adds `added` to its count. Returns the number of subjects. */
export function addRestored(
  subjects: SubjectTree,
  subject: string,
  sequence: number,
  added: number,
): number {
  const entry = subjects.insert(subject);
  const messages = subjects.messages(entry);
  const first = messages === 0 ? sequence : subjects.first(entry);
  const last = messages === 0 ? sequence : subjects.last(entry);
  // A stale value is only a bound, so a sequence beyond it is exact.
  const isFirstStale = messages > 0 && subjects.isFirstStale(entry) && sequence >= first;
  const isLastStale = messages > 0 && subjects.isLastStale(entry) && sequence <= last;
  subjects.set(entry, messages + added, Math.min(first, sequence), Math.max(last, sequence));
  subjects.setStale(entry, isFirstStale, isLastStale);
  return subjects.size;
}
