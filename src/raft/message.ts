// Defines the Raft messages that the members of a group exchange. A message does not change until
// it is recycled (spare-messages.ts).

import type { Entry, SnapshotPoint } from "./entry.ts";

/**
 * Asks whether the receiver would vote for the sender in `term`. It changes no persistent state.
 */
export interface PreVoteRequest {
  readonly kind: "requestPreVote";
  /**
   * The sender crashed with write caching on, and has not caught up since.
   */
  readonly hasLostCache?: true;
  /** The sender's state may be ahead of this log. */
  readonly hasPartialCopy?: true;
  readonly term: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
}

export interface PreVoteResponse {
  readonly kind: "preVote";
  /** The requested term if the pre-vote is granted; otherwise the responder's current term. */
  readonly term: number;
  readonly isGranted: boolean;
}

export interface VoteRequest {
  readonly kind: "requestVote";
  readonly term: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /**
   * True if the leader requested this election, so that voters must not reject it for having a live
   * leader.
   */
  readonly isTransfer: boolean;
}

export interface Vote {
  readonly kind: "vote";
  readonly term: number;
  readonly isGranted: boolean;
}

/**
 * Raft's AppendEntries request. Without entries, it only probes the follower and carries the commit
 * index.
 */
export interface Append {
  readonly kind: "append";
  readonly term: number;
  readonly previousIndex: number;
  readonly previousTerm: number;
  readonly committed: number;
  /** The read round. The follower echoes it to confirm that it still follows this leader. */
  readonly round: number;
  readonly entries: readonly Entry[];
}

export interface Appended {
  readonly kind: "appended";
  readonly term: number;
  readonly isAccepted: boolean;
  /**
   * If accepted, the index up to which the follower's durable log matches the leader's; otherwise
   * the rejected `previousIndex`.
   */
  readonly index: number;
  /** In a rejection, the follower's last entry that may match the leader's log. */
  readonly hintIndex: number;
  readonly hintTerm: number;
  /** The follower's commit index. */
  readonly committed: number;
  readonly round: number;
}

/**
 * Tells a follower to fetch a snapshot at `snapshotPoint` or later, because the entries that it
 * needs have been compacted.
 */
export interface InstallSnapshot {
  readonly kind: "installSnapshot";
  readonly term: number;
  readonly snapshotPoint: SnapshotPoint;
}

/** Tells the transferee of a leadership transfer to start an election immediately. */
export interface TimeoutNow {
  readonly kind: "timeoutNow";
  readonly term: number;
}

export interface EntryPosition {
  readonly index: number;
  readonly term: number;
}

/** Requests intact copies of damaged entries. It can be sent to any member. */
export interface Fetch {
  readonly kind: "fetch";
  readonly term: number;
  readonly wanted: readonly EntryPosition[];
}

export interface Fetched {
  readonly kind: "fetched";
  readonly term: number;
  readonly entries: readonly Entry[];
  /**
   * Entries that the responder does not have and can no longer accept from the leader of their
   * term. Damaged entries are not listed.
   */
  readonly absent: readonly EntryPosition[];
  /**
   * Set if some requested entries have been compacted, so that they are available only as a
   * snapshot.
   */
  readonly snapshotPoint: SnapshotPoint | null;
}

export type Message =
  | PreVoteRequest
  | PreVoteResponse
  | VoteRequest
  | Vote
  | Append
  | Appended
  | InstallSnapshot
  | TimeoutNow
  | Fetch
  | Fetched;
