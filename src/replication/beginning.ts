// With what a replica begins that is new.

import { RaftLog } from "../raft/log.ts";
import { noState, type SavedMember } from "../raft/member-store.ts";
import type { MemberId } from "../raft/members.ts";

export interface Beginning {
  readonly founders: readonly MemberId[];
  /** Of the state that was there before the group. */
  readonly index: number;
  /** The highest term in which a lost predecessor with the same id may have voted; 0 if there was none. */
  readonly lostTerm: number;
}

export function savedFounder({ founders, index, lostTerm }: Beginning): SavedMember {
  const members = { voters: founders, leaving: [], learners: [] };
  const term = index > 0 ? 1 : 0;
  return {
    state: { ...noState, term: Math.max(term, lostTerm), lostTerm },
    log: new RaftLog({ index, term, members }),
  };
}
