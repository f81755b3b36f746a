// One group's part of the journal, put together again. What is missing shows by what stands behind it: each entry tells the
// term of the one before, each batch where the log ended.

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
  /** What the log had from its end on cannot be told any more. */
  #isBroken = false;
  /** A later batch is missing. It may have held a higher term, a vote or more entries of this group. */
  mayBeStale = false;

  /** `segment` is the file in which this stands. */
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

  /** Null: there is nothing. */
  restore(): SavedMember | null {
    const { last } = this;
    if (last === null) {
      return null;
    }
    // What the state has is not looked at: some of it may be gone with its file.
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
   * Whether the log has an entry of this term there, readable or not. One leader's entries follow each other, so that those
   * missing between two of a term are of the same; between others it cannot be told.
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
