// Rebuilds one group's log from its records in the journal. Later records reveal gaps: each entry carries the term of the
// previous entry, and each batch records where the log ended.

import { decodeMembers, type Entry, entryKind, noBytes } from "../../raft/entry.ts";
import { RaftLog } from "../../raft/log.ts";
import type { SavedMember } from "../../raft/member-store.ts";
import type { BatchEntry } from "./batch-layout.ts";
import { GroupPosition } from "./group-position.ts";
import type { GroupSummary } from "./group-summary.ts";

interface Step {
  readonly summary: GroupSummary;
  readonly entries: readonly BatchEntry[];
}

export class GroupHistory {
  readonly place: GroupPosition = new GroupPosition();
  #steps: Step[] = [];
  #log: RaftLog = new RaftLog();
  /** True if the end of the log could not be reconstructed. */
  #isBroken = false;
  /** A later batch is missing. It may have held a higher term, a vote or more entries of this group. */
  mayBeStale = false;

  /** Adds the group's part of a batch that is stored in `segment`. */
  add(summary: GroupSummary, entries: readonly BatchEntry[], segment: number): void {
    this.mayBeStale = false;
    if (summary.isComplete) {
      this.#steps = [];
    }
    this.#steps.push({ summary, entries });
    const first = entries.reduce((min, { entry }) => Math.min(min, entry.index), Infinity);
    this.place.wrote(segment, first, summary.isComplete);
  }

  get last(): GroupSummary | null {
    return this.#steps.at(-1)?.summary ?? null;
  }

  /** Returns the rebuilt state, or null if the group has no records. */
  restore(): SavedMember | null {
    const { last } = this;
    if (last === null) {
      return null;
    }
    // Skip compacted entries, whose segments may already have been deleted.
    const { marker, state } = last;
    this.#log = new RaftLog(marker);
    this.#isBroken = false;
    for (const { summary, entries } of this.#steps) {
      for (const found of entries) {
        if (found.entry.index > marker.index) {
          this.#put(found);
        }
      }
      if (summary.lastIndex >= marker.index) {
        this.#end(summary);
      }
    }
    return {
      state: this.#isBroken ? { ...state, lostTerm: state.term } : state,
      log: this.#log,
    };
  }

  #put({ entry, previousTerm }: BatchEntry): void {
    const log = this.#log;
    const known = log.at(entry.index);
    if (known?.term === entry.term) {
      if (known.kind === entryKind.damaged && isReadable(entry)) {
        log.repair(entry);
      }
      return;
    }
    if (known !== undefined) {
      log.cut(entry.index);
    }
    if (this.#reaches(entry.index - 1, previousTerm)) {
      log.append(isReadable(entry) ? entry : damagedAt(entry.index, entry.term));
    }
  }

  #end({ lastIndex, lastTerm }: GroupSummary): void {
    if (this.#log.lastIndex > lastIndex) {
      this.#log.cut(lastIndex + 1);
    }
    this.#isBroken = !this.#reaches(lastIndex, lastTerm);
  }

  /**
   * Extends the log to `index` with damaged placeholders, if its last term is `term`. One leader's entries are consecutive, so a
   * gap between two entries of a term has that term too. Returns false if the terms differ, because the terms in the gap are then
   * unknown.
   */
  #reaches(index: number, term: number): boolean {
    const log = this.#log;
    const isKnown = log.lastTerm === term;
    while (isKnown && log.lastIndex < index) {
      log.append(damagedAt(log.lastIndex + 1, term));
    }
    return isKnown;
  }
}

function isReadable({ kind, bytes }: Entry): boolean {
  return (
    kind !== entryKind.damaged && (kind !== entryKind.members || decodeMembers(bytes) !== null)
  );
}

function damagedAt(index: number, term: number): Entry {
  return { index, term, kind: entryKind.damaged, bytes: noBytes };
}
