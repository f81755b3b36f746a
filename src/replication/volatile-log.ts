// Keeps the entries of volatile groups out of the journal. For such a group the journal has only a
// blank: the term, the vote and the membership of a member that has lost its whole log. The replica
// restarts from that, and votes as any recovering member does.

import { RaftLog } from "../raft/log.ts";
import { type Changes, recycleChanges, type SavedMember } from "../raft/member-store.ts";
import { isVoter } from "../raft/members.ts";
import type { Message } from "../raft/message.ts";
import type { Journal } from "./journal/journal.ts";
import type { ReplicaGroup } from "./replica-group.ts";
import type { UnstoredChanges } from "./unstored-changes.ts";

/** A replica that has halted for this reason must be closed and opened again. */
export const incompleteCopy =
  "an election has interrupted the copying of its messages to this server; the copy starts again";

/**
 * Has a replica on disk discard its partial copy, if this message shows that the copied entries may
 * be lost from every log.
 */
export function haltEndangeredCopy(group: ReplicaGroup, message: Message): void {
  const isLoss = message.kind === "requestPreVote" && message.hasLostCache === true;
  if (isLoss && group.saved.state.hasPartialCopy === true) {
    group.halt(incompleteCopy);
  }
}

/** The state from which a volatile replica restarts, given its present one. */
export function blankOf(
  { state, log }: SavedMember,
  committed: number = log.snapshotPoint.index,
): SavedMember {
  const isRecovering = state.lostTerm > 0 && log.lastTerm <= state.lostTerm;
  return {
    state: {
      term: state.term,
      vote: state.vote,
      lostTerm: isRecovering ? state.lostTerm : state.term,
      isCaching: true,
    },
    log: new RaftLog({ index: 0, term: 0, members: log.membersAt(committed) }),
  };
}

/**
 * The state from which a replica on disk restarts after it has discarded a partial copy. Only an
 * uncompacted log can rebuild it.
 */
export function withoutCopy(saved: SavedMember): SavedMember {
  const { state, log } = saved;
  return log.snapshotPoint.index === 0 && log.damaged === 0
    ? { state: { ...state, hasPartialCopy: false }, log }
    : blankOf(saved);
}

export class VolatileLog {
  /** The last blank that was passed to the journal. */
  blank: SavedMember;
  readonly #group: ReplicaGroup;
  readonly #journal: () => Journal;
  readonly #unstored: UnstoredChanges;
  #isBlankDurable = false;
  /** The last change that is not reported as stored yet, or 0. */
  #change = 0;
  /**
   * The term in which the replica began to copy the leader's state; 0 unless that copy is
   * incomplete.
   */
  #copyTerm = 0;
  /**
   * The copy is complete at this index. A snapshot can reflect later entries than its own, so the
   * append after it sets this.
   */
  #copyEnd = 0;

  constructor(group: ReplicaGroup, journal: () => Journal, unstored: UnstoredChanges) {
    this.#group = group;
    this.#journal = journal;
    this.#unstored = unstored;
    this.blank = blankOf(group.saved);
    this.#write();
  }

  get isStored(): boolean {
    return this.#isBlankDurable;
  }

  change(changes: Changes): void {
    this.#change = changes.change;
    recycleChanges(changes);
  }

  /** Called after the node has handled a message. */
  received(message: Message): void {
    const { id, term, applied, members } = this.#group;
    if (
      (message.kind !== "append" && message.kind !== "installSnapshot") ||
      message.term !== term
    ) {
      return;
    }
    if (message.kind === "installSnapshot") {
      if (message.snapshotPoint.index > applied) {
        this.#copyTerm ||= term;
        this.#copyEnd = Number.POSITIVE_INFINITY;
      }
    } else if (this.#copyEnd === Number.POSITIVE_INFINITY) {
      this.#copyEnd =
        message.previousIndex <= this.#group.log.lastIndex ? message.committed : this.#copyEnd;
    } else if (
      applied === 0 &&
      message.committed > 0 &&
      (this.#group.isRecovering || !isVoter(members, id))
    ) {
      this.#copyTerm ||= term;
      this.#copyEnd = message.committed;
    }
  }

  /**
   * Performs the group's actions. An incomplete copy does not outlive its term: all complete ones
   * may be gone, and the next leader would then continue from a state that the copy contradicts.
   */
  work(): void {
    const group = this.#group;
    if (this.#copyTerm !== 0 && this.#copyTerm !== group.term && group.error === null) {
      group.withNode((node) => node.halt(incompleteCopy));
    }
    group.work(false);
    if (group.error === null) {
      this.#copyTerm = group.applied >= this.#copyEnd ? 0 : this.#copyTerm;
      if (this.#isOutdated) {
        this.#write();
      } else {
        this.#report();
      }
    }
  }

  /** After a failure of the journal, the replica continues with the log that it has in memory. */
  restart(): void {
    const group = this.#group;
    const { state, log } = group.saved;
    this.#change = 0;
    this.#unstored.add(this.#write(), () =>
      group.restart({ state: { ...state, isCaching: group.isRecovering }, log }),
    );
  }

  get #isOutdated(): boolean {
    const { term, vote, isRecovering, log, committed } = this.#group;
    const { state, log: stored } = this.blank;
    const members = log.membersIndex <= committed ? log.members : log.membersAt(committed);
    return (
      term !== state.term ||
      vote !== state.vote ||
      !(isRecovering || state.lostTerm === term) ||
      members !== stored.members
    );
  }

  #write(): number {
    const { name, id, saved, committed } = this.#group;
    const blank = blankOf(saved, committed);
    const ticket = this.#journal().begin(name, id, blank);
    this.blank = blank;
    this.#isBlankDurable = false;
    this.#unstored.add(ticket, () => {
      this.#isBlankDurable = blank === this.blank;
      this.#report();
    });
    return ticket;
  }

  #report(): void {
    const change = this.#change;
    if (change > 0 && this.#isBlankDurable && this.#group.error === null) {
      this.#change = 0;
      this.#group.stored(change);
    }
  }
}
