// Compares a Raft log from the journal with the state machine that it belongs to.

import { entryKind } from "../raft/entry.ts";
import type { RaftLog } from "../raft/log.ts";
import type { SavedMember } from "../raft/member-store.ts";
import type { CommittedEntry, ReplicatedState } from "./replicated-state.ts";

export function dataEntriesOf(log: RaftLog): readonly CommittedEntry[] {
  const entries = log.from(log.snapshotPoint.index + 1, Number.POSITIVE_INFINITY);
  return entries.filter(({ kind }) => kind === entryKind.data);
}

/** Detects a log that was once longer although the journal shows no loss, as when the journal and its watermark were both rolled back. */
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
