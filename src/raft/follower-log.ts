// Compares a follower's log with a leader's append request, and brings it in line.

import { entryKind } from "./entry.ts";
import type { MemberStore } from "./member-store.ts";
import type { Append, EntryPosition } from "./message.ts";

/**
 * Applies a leader's append request to a follower's log: keeps matching entries, truncates conflicting ones and repairs damaged
 * ones. The log must match at `previousIndex`. Returns false if the entries contradict committed ones.
 */
export function acceptEntries(store: MemberStore, message: Append): boolean {
  const { log } = store;
  const { previousIndex, entries } = message;
  for (const entry of entries) {
    const known = log.at(entry.index);
    if (known?.term === entry.term) {
      if (known.kind === entryKind.damaged) {
        store.repair(entry);
      }
    } else if (entry.index > log.snapshotPoint.index) {
      // The term of a compacted previous entry was not compared above.
      if (entry.index <= store.committed || entry.term < log.termAt(entry.index - 1)) {
        return false;
      }
      if (known !== undefined) {
        store.cut(entry.index);
      }
      store.append(entry);
    }
  }
  const same = previousIndex + entries.length;
  store.commit(Math.min(message.committed, same));
  return true;
}

/** Finds the last position at which both logs may match. Entries with a term above the leader's `previousTerm` cannot match. */
export function hintFor(
  { log }: MemberStore,
  { previousIndex, previousTerm }: Append,
): EntryPosition {
  let index = Math.min(previousIndex - 1, log.lastIndex);
  while (index > log.snapshotPoint.index && log.termAt(index) > previousTerm) {
    index--;
  }
  return { index, term: log.termAt(index) };
}
