// Keeps a member's persistent Raft state: term, vote and log. Changes take effect in memory
// immediately and are handed to the caller for writing. The store tracks which of them are durable.

import { assert } from "../base/assert.ts";
import { clearList } from "../base/lists.ts";
import { Spares } from "../base/spares.ts";
import { type Entry, entryKind, type SnapshotPoint } from "./entry.ts";
import type { RaftLog } from "./log.ts";
import { isVoter, type MemberId, noMember } from "./members.ts";
import { WriteCache } from "./write-cache.ts";

export interface SavedState {
  readonly term: number;
  /** The member that received this member's vote in this term. */
  readonly vote: MemberId;
  /**
   * The member may have lost entries or votes of terms up to this one; 0 if it never did. It is
   * whole again when it has an entry of a later term, because that term's leader had all committed
   * entries.
   */
  readonly lostTerm: number;
  /**
   * The member may acknowledge entries before they are synced. After a crash, this stays set until
   * it is whole again.
   */
  readonly isCaching?: boolean;
  /**
   * The member has requested a snapshot for a discardable state, and has not caught up since. See
   * partial-copy.ts.
   */
  readonly hasPartialCopy?: boolean;
}

export const noState: SavedState = { term: 0, vote: noMember, lostTerm: 0 };

/** A change to the log. Replaying the writes in order rebuilds the log. */
export type Write =
  | {
      readonly kind: "entries";
      readonly entries: readonly Entry[];
      /** The term of the entry that precedes `entries`. */
      readonly previousTerm: number;
    }
  | { readonly kind: "cut"; readonly from: number }
  | { readonly kind: "repair"; readonly entry: Entry }
  | { readonly kind: "compact"; readonly snapshotPoint: SnapshotPoint };

export interface Changes {
  /**
   * The sequence number of this set of changes, which is passed to `stored` once it and all earlier
   * sets are durable.
   */
  readonly change: number;
  readonly state: SavedState | null;
  readonly writes: readonly Write[];
  /** The end of the log after these changes. */
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** True if no message waits for these changes, because the member caches its writes. */
  readonly isCached?: boolean;
}

interface EntriesWrite {
  readonly kind: "entries";
  readonly entries: Entry[];
  previousTerm: number;
}

/** Has everything that the usual change, one run of entries, needs. */
class SpareChanges implements Changes {
  change = 0;
  state: SavedState | null = null;
  readonly writes: Write[] = [];
  lastIndex = 0;
  lastTerm = 0;
  isCached = false;
  readonly #run: EntriesWrite = { kind: "entries", entries: [], previousTerm: 0 };

  /** Adds a write, and returns the list for its entries. */
  beginRun(previousTerm: number): Entry[] {
    const run = this.writes.length === 0 ? this.#run : { ...this.#run, entries: [] };
    run.previousTerm = previousTerm;
    this.writes.push(run);
    return run.entries;
  }

  clear(): void {
    clearList(this.writes);
    clearList(this.#run.entries);
  }
}

const spareChanges: Spares<SpareChanges> = new Spares(() => new SpareChanges());

/** May be called once for changes that are durable. They and their writes are then used again. */
export function recycleChanges(changes: Changes): void {
  if (changes instanceof SpareChanges) {
    changes.clear();
    spareChanges.give(changes);
  }
}

/** A member's state as recovered from disk. */
export interface SavedMember {
  readonly state: SavedState;
  readonly log: RaftLog;
}

/**
 * Each method checks its argument before it changes anything, so a member that halts on an
 * assertion still has a sound log:
 *
 *     log.snapshotPoint.index <= committed, storedIndex <= log.lastIndex
 *     log.lastTerm <= state.term
 */
export class MemberStore {
  readonly log: RaftLog;
  readonly cache: WriteCache;
  /** The commit index that the leader last reported. It may be beyond the end of the local log. */
  leaderCommitted = 0;
  /**
   * Whether the stored state has the effect of the entry at this index or of a later one. The
   * commit index does not show that after a restart.
   */
  hasApplied: (index: number) => boolean = () => false;
  #committed: number;
  /** The term never decreases, and a vote stays for the rest of its term. */
  #state: SavedState;
  #isStateNew = false;
  /** Null if there are no writes to take. */
  #pending: SpareChanges | null = null;
  /** The entries of the last write, while further entries can be added to it. */
  #run: Entry[] | null = null;
  /** The number of the last change that was taken. */
  #change = 0;
  /**
   * The last index of each taken change that is not durable yet, up to `#change`. None is beyond
   * the log.
   */
  readonly #unstored: number[] = [];
  #storedIndex: number;

  constructor({ state, log }: SavedMember) {
    this.#state = state;
    this.log = log;
    this.cache = new WriteCache(log.lastIndex);
    this.#committed = log.snapshotPoint.index;
    this.#storedIndex = log.lastIndex;
  }

  /**
   * The local commit index, which never decreases. It is not persisted; after a restart it is
   * learned from the leader.
   */
  get committed(): number {
    return this.#committed;
  }

  get state(): SavedState {
    return this.#state;
  }

  /**
   * True if `id` is a voter, or was one before an uncommitted membership change. Until that
   * commits, it may be the only possible leader.
   */
  isNeeded(id: MemberId): boolean {
    const { members, membersIndex } = this.log;
    const isUncommitted = membersIndex > this.committed;
    return (
      isVoter(members, id) || (isUncommitted && isVoter(this.log.membersAt(membersIndex - 1), id))
    );
  }

  /** The log is durable up to this index. */
  get storedIndex(): number {
    return this.#storedIndex;
  }

  /** The number of the last durable change. */
  get storedChange(): number {
    return this.#change - this.#unstored.length;
  }

  /** True while a change that was handed out is not durable yet. */
  get isSyncing(): boolean {
    return this.#unstored.length > 0;
  }

  /** The number of the change that must be durable for all modifications so far to be durable. */
  get wantedChange(): number {
    return this.#change + (this.#isStateNew || this.#pending !== null ? 1 : 0);
  }

  /** True if no entry that this member acknowledged is missing or damaged. */
  get isWhole(): boolean {
    return this.log.damaged === 0 && !this.isRecovering;
  }

  /** The log may be shorter than the one this member acknowledged. */
  get isRecovering(): boolean {
    const { lostTerm } = this.#state;
    return lostTerm > 0 && this.log.lastTerm <= lostTerm;
  }

  /** The member is recovering because it crashed while it was caching. */
  get hasLostCache(): boolean {
    return this.#state.isCaching === true && this.isRecovering;
  }

  /** The member has lost its whole log, as every replica in memory has after a restart. */
  get isBlank(): boolean {
    return this.log.lastIndex === 0 && this.hasLostCache;
  }

  /** True if the whole log may be acknowledged now, whether or not it is synced. */
  get isCaching(): boolean {
    return (
      this.#state.isCaching === true &&
      this.storedChange >= this.cache.barrierChange &&
      this.isWhole &&
      this.cache.acceptsTail
    );
  }

  /**
   * Starts or ends the caching. Only the voters of a stable membership cache: another member could
   * be left with the longest log after a crash, and be unable to campaign. Changes are durable in
   * order, so a stored end implies a complete log.
   */
  reviewCaching(self: MemberId): void {
    const isCaching = this.cache.isWanted && this.#isStableVoter(self);
    if (isCaching !== (this.#state.isCaching === true) && !this.isRecovering) {
      this.save({ isCaching });
    }
  }

  #isStableVoter(id: MemberId): boolean {
    const { voters, leaving, learners } = this.log.members;
    return voters.length > 1 && leaving.length + learners.length === 0 && voters.includes(id);
  }

  save(state: Partial<SavedState>): void {
    const { term, vote } = this.#state;
    const next = { ...this.#state, ...state };
    assert(next.term >= term, "the term cannot decrease");
    assert(
      next.term > term || vote === noMember || next.vote === vote,
      "a second vote in one term",
    );
    this.#state = next;
    this.#isStateNew = true;
    this.cache.barrierChange = this.wantedChange;
  }

  /** An index below the commit index changes nothing. */
  commit(index: number): void {
    assert(index <= this.log.lastIndex, "the commit index is beyond the log");
    this.#committed = Math.max(this.#committed, index);
  }

  append(entry: Entry): void {
    assert(entry.index === this.log.lastIndex + 1, "log entries are not consecutive");
    assert(entry.term >= this.log.lastTerm, "an entry has a lower term than the one before it");
    assert(entry.term <= this.#state.term, "an entry has a higher term than the member");
    assert(entry.kind !== entryKind.damaged, "a damaged entry cannot be appended");
    this.#pending ??= spareChanges.take();
    this.#run ??= this.#pending.beginRun(this.log.lastTerm);
    this.log.append(entry);
    this.#run.push(entry);
    this.cache.appended(entry);
  }

  cut(from: number): void {
    assert(from > this.#committed, "a committed entry cannot be truncated");
    this.log.cut(from);
    this.#write({ kind: "cut", from });
    this.#storedIndex = Math.min(this.#storedIndex, from - 1);
    this.#limitUnstored(from - 1);
  }

  repair(entry: Entry): void {
    this.log.repair(entry);
    this.#write({ kind: "repair", entry });
  }

  /**
   * Whether compacting to this point would drop a committed entry that the point does not cover.
   */
  contradicts({ index, term }: SnapshotPoint): boolean {
    return index < this.#committed && this.log.termAt(index) !== term;
  }

  compactTo(snapshotPoint: SnapshotPoint): readonly Entry[] {
    assert(!this.contradicts(snapshotPoint), "a snapshot point contradicts the committed entries");
    assert(
      snapshotPoint.term <= this.#state.term,
      "a snapshot point has a higher term than the member",
    );
    const dropped = this.log.compactTo(snapshotPoint);
    this.commit(snapshotPoint.index);
    this.#write({ kind: "compact", snapshotPoint });
    this.#storedIndex = Math.max(
      snapshotPoint.index,
      Math.min(this.#storedIndex, this.log.lastIndex),
    );
    this.#limitUnstored(this.log.lastIndex);
    return dropped;
  }

  /** Removes and returns the changes to write, or null if there are none. */
  take(): Changes | null {
    const change = this.wantedChange;
    if (change === this.#change) {
      return null;
    }
    this.#change = change;
    const { lastIndex, lastTerm } = this.log;
    this.#unstored.push(lastIndex);
    this.cache.changeTaken();
    const taken = this.#pending ?? spareChanges.take();
    taken.change = change;
    taken.state = this.#isStateNew ? this.#state : null;
    taken.lastIndex = lastIndex;
    taken.lastTerm = lastTerm;
    taken.isCached = this.isCaching;
    this.#isStateNew = false;
    this.#pending = null;
    this.#run = null;
    return taken;
  }

  /** Records that all changes up to `change` are durable. */
  stored(change: number): void {
    assert(change <= this.#change, "a change is durable that was never handed out");
    while (this.#unstored.length > this.#change - change) {
      this.#storedIndex = Math.max(this.#storedIndex, this.#unstored.shift() ?? 0);
      this.cache.changeStored();
    }
  }

  #limitUnstored(lastIndex: number): void {
    for (const [at, index] of this.#unstored.entries()) {
      this.#unstored[at] = Math.min(index, lastIndex);
    }
  }

  #write(write: Write): void {
    this.#pending ??= spareChanges.take();
    this.#pending.writes.push(write);
    // Only the compaction of applied entries leaves the meaning of the stored log unchanged.
    if (write.kind !== "compact" || write.snapshotPoint.index > this.cache.applied) {
      this.cache.barrierChange = this.wantedChange;
    }
    this.#run = null;
  }
}

/** Replays a write on a log. */
export function redo(log: RaftLog, write: Write): void {
  switch (write.kind) {
    case "entries":
      for (const entry of write.entries) {
        log.append(entry);
      }
      break;
    case "cut":
      log.cut(write.from);
      break;
    case "repair":
      if (log.at(write.entry.index)?.kind === entryKind.damaged) {
        log.repair(write.entry);
      }
      break;
    case "compact":
      log.compactTo(write.snapshotPoint);
      break;
    default:
  }
}
