// What a group needs of the state that it replicates. Entries are opaque bytes: what they mean, only the state knows.

import type { ReplicaMessage } from "./frame.ts";

export interface CommittedEntry {
  readonly index: number;
  /** Nobody changes them any more. */
  readonly bytes: Uint8Array;
}

/** A state at one index, given away in pieces while the state itself goes on. */
export interface SnapshotSource {
  /** Null: that was all. */
  next(): Uint8Array | null;
  /** Something could not be read: what was given is no copy, and must not be finished. */
  readonly isBroken?: boolean;
  close(): void;
}

/** A state as it comes in, beside the one that is there. */
export interface SnapshotTarget {
  add(piece: Uint8Array): void;
  /** All pieces came: the state is that one now. `onDone` is told whether it survives a restart, when this has returned. */
  finish(onDone: (isDurable: boolean) => void): void;
  /** It will not be finished. */
  abandon(): void;
}

export interface ReplicatedState {
  /**
   * All that was applied up to this index survives a restart: the log need not keep it. As `apply` and a copy gave it; 0 until
   * there was one.
   */
  readonly durableIndex: number;
  /**
   * Whether the stored state contains the effect of an entry beyond this log, which proves that the log was once longer. Asked at
   * startup, before anything is applied.
   */
  isAheadOf?(lastIndex: number, entries: readonly CommittedEntry[]): boolean;
  /** The log is kept for no other reason than that the state is not durable: it should be before long. */
  makeDurable(): void;
  /**
   * Committed, in order: with these everything up to `index` is applied. After a start some come again that the state has
   * already, which must change nothing. False: one of them cannot be read here, and the replica must not go on.
   */
  apply(entries: readonly CommittedEntry[], index: number): boolean;
  /** Why `apply` returned false, if the cause was the state's own storage and not the entry. */
  readonly failure?: string | null;
  /** All that was committed is applied: proposals are taken from now on. */
  lead(term: number): void;
  /** Somebody else leads, or nobody. What was proposed and not applied by now may come, or not. */
  stopLeading(): void;
  /** As it is now. Null: it cannot be copied at the moment. */
  openSnapshot(): SnapshotSource | null;
  /** A copy of another replica's state at this index begins to come. */
  receiveSnapshot(index: number): SnapshotTarget;
  /** The state of another replica sent this with `ReplicaGroup.talk`. The bytes are valid only during the call. */
  receive?(talk: ReplicaMessage): void;
  /** The replica takes no part any more, until the server was started again or its disk is well. */
  halted(reason: string): void;
}
