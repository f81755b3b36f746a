// Builds the Raft state with which a new replica begins.

import { RaftLog } from "../raft/log.ts";
import { noState, type SavedMember } from "../raft/member-store.ts";
import type { MemberId } from "../raft/members.ts";

export interface Beginning {
  readonly initialMembers: readonly MemberId[];
  /** The index of a state that existed before the group was created. */
  readonly index: number;
  /** The term at that index, if the state comes from a lost log of the same group. */
  readonly knownTerm?: number | null;
  /**
   * The highest term in which a lost predecessor with the same id may have voted; 0 if there was
   * none.
   */
  readonly lostTerm: number;
}

export function bootstrapState({
  initialMembers,
  index,
  knownTerm,
  lostTerm,
}: Beginning): SavedMember {
  const members = { voters: initialMembers, leaving: [], learners: [] };
  const term = knownTerm ?? (index > 0 ? 1 : 0);
  return {
    state: { ...noState, term: Math.max(term, lostTerm), lostTerm },
    log: new RaftLog({ index, term, members }),
  };
}
