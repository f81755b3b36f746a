// Compares a follower's log with a leader's append request, and brings it in line.

import { assert } from "../base/assert.ts";
import { entryKind } from "./entry.ts";
import type { MemberStore } from "./member-store.ts";
import { isSoleVoter, type MemberId } from "./members.ts";
import type { Append, EntryPosition, Message } from "./message.ts";

/**
 * Whether a log that has this term at this index lacks an entry that the member has committed. Raft
 * rules that out for a leader's log, unless a quorum has lost entries, as in a restore from older
 * disks.
 */
export function isContradiction(store: MemberStore, index: number, term: number): boolean {
  const { log } = store;
  if (index < log.snapshotPoint.index) {
    return term > log.snapshotPoint.term;
  }
  const isConflict = index <= log.lastIndex && log.termAt(index) !== term;
  return isConflict && (index <= store.committed || store.hasApplied(index));
}

/**
 * Whether a member that takes itself for the only voter is an old copy of a group that has grown:
 * another leader has committed entries that it lacks. Terms cannot decide this, because a sole
 * voter wins every election.
 */
export function isOutgrown(store: MemberStore, self: MemberId, message: Message): boolean {
  const { log } = store;
  if (!isSoleVoter(log.members, self) || !store.isWhole) {
    return false;
  }
  const lacks = (index: number, term: number): boolean =>
    index > log.lastIndex || isContradiction(store, index, term);
  if (message.kind === "installSnapshot") {
    return lacks(message.snapshotPoint.index, message.snapshotPoint.term);
  }
  return (
    message.kind === "append" &&
    message.previousIndex <= message.committed &&
    lacks(message.previousIndex, message.previousTerm)
  );
}

/**
 * Applies a leader's append request to a follower's log: keeps matching entries, truncates
 * conflicting ones and repairs damaged ones. The log must match at `previousIndex`. Returns false
 * if the entries contradict committed ones.
 */
export function acceptEntries(store: MemberStore, message: Append): boolean {
  const { log } = store;
  const { previousIndex, previousTerm, entries } = message;
  assert(
    previousIndex <= log.snapshotPoint.index || log.termAt(previousIndex) === previousTerm,
    "a follower would commit a log that does not match the leader's",
  );
  for (const entry of entries) {
    const known = log.at(entry.index);
    if (known?.term === entry.term) {
      if (known.kind === entryKind.damaged) {
        store.repair(entry);
      }
    } else if (isContradiction(store, entry.index, entry.term)) {
      return false;
    } else if (entry.index > log.snapshotPoint.index) {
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

/**
 * Finds the last position at which both logs may match. Entries with a term above the leader's
 * `previousTerm` cannot match.
 */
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
