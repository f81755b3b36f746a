// Tracks one group's state in the journal: its changes that are not yet written, and the oldest
// segment that it still needs.

import { assert } from "../../base/assert.ts";
import { clearList } from "../../base/lists.ts";
import type { RaftLog } from "../../raft/log.ts";
import type { Changes, SavedState } from "../../raft/member-store.ts";
import type { MemberId } from "../../raft/members.ts";
import type { EntryRun, GroupPart, GroupSummary } from "./batch-layout.ts";

/** The approximate size of a group's summary in a batch. */
const summaryBytes = 256;

interface Span {
  readonly segment: number;
  /** The lowest index that was written to this segment. */
  first: number;
}

export class JournalGroup implements GroupPart {
  readonly name: string;
  readonly position: GroupPosition;
  /** True from a change until `encoded`. */
  isTouched = false;
  readonly #log: RaftLog;
  /** As of the last change. The term and the snapshot index never decrease. */
  readonly summary: { -readonly [Key in keyof GroupSummary]: GroupSummary[Key] };
  /** The entries for the next batch. */
  runs: EntryRun[] = [];

  constructor(
    name: string,
    member: MemberId,
    { state, log }: { readonly state: SavedState; readonly log: RaftLog },
    position: GroupPosition = new GroupPosition(),
  ) {
    this.name = name;
    this.position = position;
    this.#log = log;
    const { snapshotPoint, lastIndex, lastTerm } = log;
    this.summary = {
      group: name,
      member,
      state,
      snapshotPoint,
      isComplete: false,
      lastIndex,
      lastTerm,
    };
  }

  get member(): MemberId {
    return this.summary.member;
  }

  /** The oldest segment that this group needs. */
  get neededFrom(): number {
    return this.position.neededFrom(this.summary.snapshotPoint.index, this.summary.lastIndex);
  }

  /** An estimate of the bytes that `complete` would write. */
  get rewriteBytes(): number {
    return this.#log.grossBytes + summaryBytes;
  }

  /** An assertion fails before anything has changed, so it concerns only this group. */
  change(changes: Changes): void {
    this.#assertContinued(changes);
    const { state, writes, lastIndex, lastTerm } = changes;
    this.summary.state = state ?? this.summary.state;
    this.summary.lastIndex = lastIndex;
    this.summary.lastTerm = lastTerm;
    for (const write of writes) {
      if (write.kind === "entries") {
        this.runs.push(write);
      } else if (write.kind === "repair") {
        this.runs.push({ entries: [write.entry], previousTerm: 0 });
      } else if (write.kind === "compact") {
        this.summary.snapshotPoint = write.snapshotPoint;
      }
    }
  }

  /** Schedules a rewrite of the whole log, after which the group needs no earlier segment. */
  complete(log: RaftLog): void {
    const { index, term } = log.snapshotPoint;
    this.summary.isComplete = true;
    this.runs = [{ entries: log.from(index + 1, Number.POSITIVE_INFINITY), previousTerm: term }];
  }

  /** Records that the summary and the runs are in a batch that will be written to `segment`. */
  encoded(segment: number): void {
    let first = Number.POSITIVE_INFINITY;
    for (const { entries } of this.runs) {
      first = Math.min(first, entries[0]?.index ?? first);
    }
    this.position.wrote(segment, first, this.summary.isComplete);
    clearList(this.runs);
    this.summary.isComplete = false;
    this.isTouched = false;
  }

  /** Recovery takes a gap between two changes for lost entries. */
  #assertContinued({ state, writes, lastIndex }: Changes): void {
    assert(
      state === null || state.term >= this.summary.state.term,
      "the stored term cannot decrease",
    );
    let end = this.summary.lastIndex;
    // A compaction also drops the entries after its index if they do not match it.
    let otherEnd = end;
    let { index: snapshotIndex } = this.summary.snapshotPoint;
    for (const write of writes) {
      if (write.kind === "entries") {
        const previous = (write.entries[0]?.index ?? Number.NaN) - 1;
        assert(previous === end || previous === otherEnd, "entries do not continue the stored log");
        end = previous + write.entries.length;
        otherEnd = end;
      } else if (write.kind === "cut") {
        end = write.from - 1;
        otherEnd = end;
      } else if (write.kind === "compact") {
        assert(
          write.snapshotPoint.index >= snapshotIndex,
          "the stored snapshot index cannot decrease",
        );
        snapshotIndex = write.snapshotPoint.index;
        otherEnd = snapshotIndex;
      }
    }
    assert(lastIndex === end || lastIndex === otherEnd, "the changes do not lead to the log's end");
    assert(lastIndex >= snapshotIndex, "the log ends before its snapshot index");
  }
}

/** Tracks the oldest journal segment that a group still needs. */
export class GroupPosition {
  #spans: Span[] = [];
  #lastSegment = 0;

  /** Like `neededFrom`, as of its last call. It is 0 before the group's first write. */
  get oldestSegment(): number {
    return this.#spans[0]?.segment ?? this.#lastSegment;
  }

  /**
   * Records a write. `first` is its lowest index, or infinity if it has no entries. `isComplete`
   * means that it supersedes all earlier writes.
   */
  wrote(segment: number, first: number, isComplete: boolean): void {
    if (isComplete) {
      this.#spans = [];
    }
    this.#lastSegment = segment;
    const last = this.#spans.at(-1);
    if (last?.segment === segment) {
      last.first = Math.min(last.first, first);
    } else if (first < Number.POSITIVE_INFINITY) {
      this.#spans.push({ segment, first });
    }
  }

  /**
   * Returns the segment with the first entry after the snapshot point or, if the log is empty, with
   * the group's latest summary.
   */
  neededFrom(snapshotIndex: number, lastIndex: number): number {
    while ((this.#spans[1]?.first ?? Number.POSITIVE_INFINITY) <= snapshotIndex + 1) {
      this.#spans.shift();
    }
    if (lastIndex <= snapshotIndex) {
      this.#spans = [];
    }
    return this.oldestSegment;
  }
}
