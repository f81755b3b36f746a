// Compares a Raft log from the journal with the state machine that it belongs to.

import { entryKind } from "../raft/entry.ts";
import { eraOf } from "../raft/era.ts";
import { RaftLog } from "../raft/log.ts";
import type { SavedMember } from "../raft/member-store.ts";
import type { MemberId } from "../raft/members.ts";
import type { CommittedEntry, ReplicatedState } from "./replicated-state.ts";

export function dataEntriesOf(
  log: RaftLog,
  first: number = log.snapshotPoint.index + 1,
): readonly CommittedEntry[] {
  const entries = log.from(first, Number.POSITIVE_INFINITY);
  return entries.filter(({ kind }) => kind === entryKind.data);
}

/** Whether the state has applied the log's entry at `index` or a later one. */
export function hasAppliedFrom(saved: SavedMember, state: ReplicatedState, index: number): boolean {
  const { log } = saved;
  const followsRestart = eraOf(saved.state.term) > eraOf(log.termAt(index));
  return state.hasApplied?.(index, dataEntriesOf(log, index), followsRestart) === true;
}

/**
 * A member that has given up its log keeps its term and vote, and is recovering until it has an
 * entry of a later term.
 */
export function withoutLog(
  { state, log }: SavedMember,
  initialMembers: readonly MemberId[],
): SavedMember {
  // A sole initial member would elect itself. The log of its group has the later memberships.
  const members = {
    voters: initialMembers.length > 1 ? initialMembers : [],
    leaving: [],
    learners: [],
  };
  return {
    state: { term: state.term, vote: state.vote, lostTerm: Math.max(state.lostTerm, log.lastTerm) },
    log: new RaftLog({ index: 0, term: 0, members }),
  };
}

/**
 * Detects a log that was once longer although the journal shows no loss, as when the journal and
 * its watermark were both rolled back.
 */
export function endsBeforeState(saved: SavedMember, state: ReplicatedState): boolean {
  const { log } = saved;
  const { lostTerm } = saved.state;
  const hasKnownLoss = log.damaged > 0 || (lostTerm > 0 && log.lastTerm <= lostTerm);
  return (
    !hasKnownLoss &&
    saved.state.hasPartialCopy !== true &&
    state.isAheadOf?.(log.lastIndex, dataEntriesOf(log)) === true
  );
}
