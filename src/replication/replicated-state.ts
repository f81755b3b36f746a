// Defines the interface between a Raft group and its state machine. Entries are opaque bytes that
// only the state machine interprets.

import type { LoadStream } from "../base/load-cause.ts";
import type { SnapshotPoint } from "../raft/entry.ts";
import type { MemberId } from "../raft/members.ts";
import type { Message } from "../raft/message.ts";
import { diverged } from "../raft/raft-node.ts";
import { TermHistory } from "../raft/term-history.ts";
import type { CachePolicy } from "../raft/write-cache.ts";
import type { DiskBudget } from "../storage/space/disk-budget.ts";
import type { ReplicaMessage } from "./frame.ts";

export type { Message, SnapshotPoint };
export { diverged, TermHistory };

export interface CommittedEntry {
  readonly index: number;
  /** Never modified, so the state may keep a reference. */
  readonly bytes: Uint8Array;
}

/**
 * A snapshot of the state at one index. It is read in chunks while the state continues to change.
 */
export interface SnapshotSource {
  /** Replaces the current position in the log, for a source that continues an earlier snapshot. */
  readonly snapshotPoint?: SnapshotPoint;
  /**
   * Returns true if `next` would wait for the disk. The data is then loaded, and `onLoaded`
   * follows.
   */
  awaitsDisk?(onLoaded: () => void): boolean;
  /** Returns the next chunk, or null at the end. */
  next(): Uint8Array | null;
  /**
   * True after a read error. The snapshot is then incomplete, and the transfer must not be
   * finished.
   */
  readonly isBroken?: boolean;
  /**
   * How much is left to send, in any unit. The reported lag of the receiver falls in proportion.
   */
  readonly remaining?: number;
  close(): void;
}

/** Receives a snapshot alongside the current state. */
export interface SnapshotTarget {
  add(chunk: Uint8Array): void;
  /** True once the disk has no space for the rest of the snapshot. */
  readonly isRefused?: boolean;
  /**
   * Replaces the state with the complete snapshot. `onDone` is called after this returns, with
   * whether the new state is durable.
   */
  finish(onDone: (isDurable: boolean) => void): void;
  /** Discards the incomplete snapshot. */
  abandon(): void;
}

/**
 * A state that supports write caching must neither store nor send the effects of an entry that the
 * local journal has not synced.
 */
export interface StateCaching extends CachePolicy {
  /** True if the state was opened without the data that it had stored. */
  readonly startsEmpty: boolean;
  /** The last applied index while that is not synced, and otherwise 0. */
  readonly aheadIndex: number;
  /** Called before `apply` if the log is not synced up to `index`. */
  applyingAhead(entries: readonly CommittedEntry[], index: number): void;
  /** Reports that the log is synced up to `index`. */
  stored(index: number): void;
  /**
   * Calls back, in order, once the entries that were applied so far are synced, unless the state is
   * closed first.
   */
  whenStored(onStored: () => void): void;
  /** Called before `lead` if committed entries may be missing from every log. */
  reportPossibleLoss(): void;
}

export interface ReplicatedState {
  /** The stream that the group's time is charged to. */
  readonly loadStream?: LoadStream;
  readonly caching?: StateCaching;
  /**
   * Decides whether the group keeps its leader until this silent member is overdue. See
   * `PeersOwner.silent`.
   */
  readonly electionGrace?: { begin(silent: MemberId): boolean };
  /**
   * If true, the state and its log are only in memory, and both are empty after a restart. See
   * volatile-log.ts.
   */
  readonly isVolatile?: boolean;
  /** If true, a replica that is catching up applies its backlog over several turns. */
  readonly appliesInSlices?: boolean;
  /**
   * The state is durable up to this index, so the log can be compacted up to it. It is an index
   * that was passed to `apply` or `receiveSnapshot`, and 0 before the first such call.
   */
  readonly durableIndex: number;
  /**
   * Whether the stored state contains the effect of an entry beyond this log, which proves that the
   * log was once longer. Asked at startup, before anything is applied.
   */
  isAheadOf?(lastIndex: number, entries: readonly CommittedEntry[]): boolean;
  /**
   * Whether the stored state has the effect of one of the log's entries from `index` on, which a
   * leader is about to replace. With `followsRestart`, that leader's quorum has restarted since, so
   * the state answers true if it is in doubt.
   */
  hasApplied?(index: number, entries: readonly CommittedEntry[], followsRestart: boolean): boolean;
  /**
   * The group adds each applied entry. The state stores the history, and sends it with its
   * snapshots.
   */
  readonly terms?: TermHistory;
  /**
   * A hash that is equal on all replicas that have applied the same entries, or null if the state
   * cannot be compared now.
   */
  digest?(): number | null;
  /** Asks the state to become durable soon, because only that prevents log compaction. */
  makeDurable(): void;
  /**
   * Applies committed entries in order, which brings the state up to `index`. After a restart, some
   * entries are applied again and must then have no effect. Returns false if an entry cannot be
   * applied, which halts the replica.
   */
  apply(entries: readonly CommittedEntry[], index: number): boolean;
  /**
   * Appends the entries that the state has collected. Called before the group's pending work is
   * done. With `mayWait`, the state may keep changes that nothing waits for; it then returns true,
   * and is called again within a few milliseconds.
   */
  flush?(mayWait: boolean): boolean;
  /**
   * A request that the state sends to the member now arrives before this Raft message. It must not
   * throw.
   */
  beforeSend?(to: MemberId, message: Message): void;
  /**
   * Called with applied entries that the log has dropped and that only the state may still refer
   * to. It may free their bytes.
   */
  release?(entries: readonly CommittedEntry[]): void;
  /**
   * True if reads on followers wait for the commit index without requesting it, so that a busy
   * leader must not delay it.
   */
  readonly needsCommitAtOnce?: boolean;
  /** The budget of the volume that the state's data goes to. */
  readonly space?: DiskBudget | undefined;
  /** Whether the entry needs room in that budget. Any other entry may use the reserve. */
  addsData?(entry: Uint8Array): boolean;
  /** Whether the earlier entries must leave the journal's files once this one is applied. */
  erasesEarlier?(entry: Uint8Array): boolean;
  /** See `EntryCosts.sliceShare`. */
  sliceShare?(entry: Uint8Array): number;
  /** See `EntryCosts.load`. The entry may be applied before the load has ended. */
  load?(entry: Uint8Array, onLoaded: () => void): boolean;
  /**
   * Why the state can apply no more entries, if the cause is not a malformed entry. The replica
   * halts when this is set.
   */
  readonly failure?: string | null;
  /**
   * Handles an exception from one of the state's methods by setting `failure`. Without this method,
   * the exception is fatal.
   */
  contain?(error: unknown): void;
  /**
   * Called when this replica is the leader, has applied all committed entries, and accepts
   * proposals.
   */
  lead(term: number): void;
  /**
   * Called when this replica loses the leadership. Proposals that are not yet applied may or may
   * not be applied later.
   */
  stopLeading(): void;
  /**
   * Tells the sender of a snapshot how much this state already has, from the log or from an
   * interrupted snapshot. 0 means nothing.
   */
  readonly snapshotPosition?: number;
  /**
   * Opens a snapshot of the current state for a receiver at this `snapshotPosition`, or returns
   * null if that is not possible now.
   */
  openSnapshot(position: number, snapshotPoint: SnapshotPoint): SnapshotSource | null;
  /**
   * Starts receiving a snapshot of another replica's state at `index`. The state passes the
   * snapshot's history to `continuesLog`, and stores nothing of the snapshot if that returns false.
   */
  receiveSnapshot(index: number, continuesLog: (history: TermHistory) => boolean): SnapshotTarget;
  /**
   * The state of another replica sent this with `ReplicaGroup.sendToReplica`. The bytes are valid
   * only during the call.
   */
  receive?(message: ReplicaMessage): void;
  /**
   * Called when the replica halts. It stays halted until the server restarts or its disk recovers.
   */
  halted(reason: string): void;
}
