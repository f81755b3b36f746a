// Decides how much of a group's applied log is kept for members that lag, and compacts the rest.

import type { RaftLog } from "../raft/log.ts";
import type { MemberId } from "../raft/members.ts";
import type { RaftNode } from "../raft/raft-node.ts";
import type { ReplicatedState } from "./replicated-state.ts";

/**
 * The bytes of applied entries that are retained after compaction, so that slightly lagging
 * followers need no snapshot. If many groups are busy, they share `maxSharedBytes` instead, unless
 * a member is down or lags.
 */
const maxRetainedBytes = 1024 * 1024;
const minRetainedBytes = 64 * 1024;
const maxSharedBytes = 16 * 1024 * 1024;
/**
 * Retained entries expire after one to two such periods, unless a member is down or lags. The log
 * of a group with light traffic would otherwise grow for an hour or more. Below `minRetainedBytes`,
 * expiry does not justify a sync of the state.
 */
const expiryTicks = 600;
/**
 * A log of this size is compacted as soon as the state allows, without waiting for the periodic
 * check. If it outgrew the journal's segments, the journal would have to write it again.
 */
const largeLogBytes = 8 * 1024 * 1024;
/**
 * Making the state durable takes several syncs, which delay those of the journal. A group that
 * keeps applying entries therefore does it at this interval, as long as its log stays below
 * `maxUnsavedBytes`.
 */
const saveTicks = 50;
const maxUnsavedBytes = 4 * 1024 * 1024;
/**
 * A group that is idle for `idleTicks` compacts its whole log. Below `maxIdleBytes`, that does not
 * justify a sync of the state.
 */
const idleTicks = 100;
const maxIdleBytes = 16 * 1024;
/** A log that a follower keeps large is checked again after it has grown by this much. */
const largeLogStepBytes = 512 * 1024;
/**
 * The entries that a leader keeps for a follower that is catching up, if the memory budget allows.
 * A follower that needs more gets another snapshot, which continues where the previous one ended.
 */
const maxCatchUpBytes = 64 * 1024 * 1024;

/** The parts of a `ReplicaGroup` that are used here. */
interface Group {
  readonly log: RaftLog;
  readonly state: ReplicatedState;
  readonly applied: number;
  readonly peers: readonly MemberId[];
  readonly followers: RaftNode["followers"];
}

export interface MemberLiveness {
  isUp(id: MemberId): boolean;
}

export class LogRetention {
  readonly #group: Group;
  readonly #liveness: MemberLiveness;
  readonly #compact: (index: number) => void;
  #idleTicks = 0;
  #ticksUntilSave = 0;
  #appliedAtTrim = 0;
  #shortenedBytes = 0;
  #ticksUntilExpiry = 0;
  /**
   * The applied index at the start of the previous period of `expiryTicks`, and at the start of the
   * current one.
   */
  #expiredIndex = 0;
  #nextExpiredIndex = 0;

  constructor(group: Group, liveness: MemberLiveness, compact: (index: number) => void) {
    this.#group = group;
    this.#liveness = liveness;
    this.#compact = compact;
  }

  /**
   * True if no entry has been applied for a while. An idle group's log is checked for compaction
   * less often.
   */
  get isIdle(): boolean {
    return this.#idleTicks > idleTicks;
  }

  /** Called after entries were applied. */
  applied(): void {
    const { log } = this.#group;
    this.#idleTicks = 0;
    this.#shortenedBytes = Math.min(this.#shortenedBytes, log.grossBytes);
    if (log.grossBytes > Math.max(largeLogBytes, this.#shortenedBytes + largeLogStepBytes)) {
      this.shorten(maxRetainedBytes, largeLogBytes);
      this.#shortenedBytes = log.grossBytes;
    }
  }

  /** Compacts entries that the state has stored durably. Called periodically. */
  trim(ticks: number, busyGroups: number, budgetBytes: number): void {
    this.#idleTicks += ticks;
    this.#advanceExpiry(ticks);
    const { log, applied, state } = this.#group;
    const isIdle = this.#idleTicks >= idleTicks && this.#areAllDone;
    const maxBytes = Math.min(maxRetainedBytes, budgetBytes);
    const share = Math.min(Math.max(maxSharedBytes / busyGroups, minRetainedBytes), maxBytes);
    this.#ticksUntilSave = applied === this.#appliedAtTrim ? 0 : this.#ticksUntilSave - ticks;
    const mayWait =
      this.#ticksUntilSave > 0 &&
      log.grossBytes < Math.min(maxUnsavedBytes, maxSharedBytes / busyGroups, budgetBytes);
    const maxBusyBytes =
      state.durableIndex < this.#expiredIndex ? Math.min(minRetainedBytes, share) : share;
    if (
      !mayWait &&
      state.durableIndex < applied &&
      log.grossBytes > (isIdle ? maxIdleBytes : maxBusyBytes)
    ) {
      this.#ticksUntilSave = saveTicks;
      state.makeDurable();
    }
    const index = isIdle ? log.lastIndex : this.#indexBeforeRetained(share, maxBytes);
    const needed = this.#neededIndex;
    if (needed < index) {
      // The entries since the previous call are kept however large they are.
      const limit = log.indexBefore(Math.min(maxCatchUpBytes, budgetBytes));
      this.#compactTo(Math.min(index, Math.max(needed, Math.min(limit, this.#appliedAtTrim))));
      this.#idleTicks = Math.min(this.#idleTicks, idleTicks);
    } else {
      this.#compactTo(index);
    }
    this.#appliedAtTrim = applied;
  }

  /**
   * Compacts the log to `keptBytes` between two calls of `trim`, but keeps all entries that an
   * advancing follower still needs. Syncs the state if that keeps more than `maxBytes` in the log.
   */
  shorten(keptBytes: number, maxBytes: number): void {
    const { log, state, applied } = this.#group;
    this.#compactTo(Math.min(log.indexBefore(keptBytes), this.#neededIndex));
    if (
      log.grossBytes > maxBytes &&
      state.durableIndex < Math.min(applied, log.indexBefore(maxBytes))
    ) {
      state.makeDurable();
    }
  }

  #advanceExpiry(ticks: number): void {
    this.#ticksUntilExpiry -= ticks;
    if (this.#ticksUntilExpiry <= 0) {
      this.#ticksUntilExpiry = expiryTicks;
      this.#expiredIndex = this.#nextExpiredIndex;
      this.#nextExpiredIndex = this.#group.applied;
    }
  }

  #compactTo(wanted: number): void {
    const { log, state } = this.#group;
    const index = Math.min(wanted, state.durableIndex);
    if (index > log.snapshotPoint.index) {
      this.#compact(index);
    }
  }

  #indexBeforeRetained(share: number, maxBytes: number): number {
    const { log, peers, followers } = this.#group;
    const index = Math.max(log.indexBefore(share), this.#expiredIndex);
    const isNeeded = (id: MemberId): boolean =>
      followers === null ? !this.#liveness.isUp(id) : followers.matchOf(id) < index;
    return peers.some(isNeeded) ? log.indexBefore(maxBytes) : index;
  }

  get #neededIndex(): number {
    return this.#group.followers?.neededIndex ?? Number.POSITIVE_INFINITY;
  }

  get #areAllDone(): boolean {
    const { log, peers, followers } = this.#group;
    return followers === null || peers.every((id) => followers.matchOf(id) === log.lastIndex);
  }
}
