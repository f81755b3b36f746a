// Applies a leader's append request to a follower's log: keeps matching entries, truncates conflicting ones and repairs damaged
// ones.

import { entryKind } from "./entry.ts";
import type { MemberStore } from "./member-store.ts";
import type { Append, Place } from "./message.ts";

export interface Acceptance {
  readonly isAccepted: boolean;
  /** Has the same meaning as `Appended.index`. */
  readonly index: number;
  readonly hint: Place;
}

const noHint: Place = { index: 0, term: 0 };

/** Returns null if accepting the entries would truncate a committed entry. */
export function acceptEntries(store: MemberStore, message: Append): Acceptance | null {
  const { log } = store;
  const { previousIndex, previousTerm, entries } = message;
  store.leaderCommitted = message.committed;
  if (previousIndex > log.marker.index && log.termAt(previousIndex) !== previousTerm) {
    return { isAccepted: false, index: previousIndex, hint: hintFor(store, message) };
  }
  for (const entry of entries) {
    const known = log.at(entry.index);
    if (known?.term === entry.term) {
      if (known.kind === entryKind.damaged) {
        store.repair(entry);
      }
    } else if (entry.index > log.marker.index) {
      if (known !== undefined && entry.index <= store.committed) {
        return null;
      }
      if (known !== undefined) {
        store.cut(entry.index);
      }
      store.append(entry);
    }
  }
  const same = previousIndex + entries.length;
  store.committed = Math.max(store.committed, Math.min(message.committed, same));
  return { isAccepted: true, index: Math.max(same, store.committed), hint: noHint };
}

/** Finds the last position at which both logs may match. Entries with a term above the leader's `previousTerm` cannot match. */
function hintFor({ log }: MemberStore, { previousIndex, previousTerm }: Append): Place {
  let index = Math.min(previousIndex - 1, log.lastIndex);
  while (index > log.marker.index && log.termAt(index) > previousTerm) {
    index--;
  }
  return { index, term: log.termAt(index) };
}
