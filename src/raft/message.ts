// What members of a group tell each other. Messages are values: nobody changes one that was sent.

import type { Entry, SnapshotPoint } from "./entry.ts";

/** "Would you vote for me, in this term?" Nothing is changed by asking. */
export interface PreVoteRequest {
  readonly kind: "askPreVote";
  readonly term: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
}

export interface PreVoteResponse {
  readonly kind: "preVote";
  /** The one that was asked for; of a refusal, that of who refuses. */
  readonly term: number;
  readonly isGranted: boolean;
}

export interface VoteRequest {
  readonly kind: "askVote";
  readonly term: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  /** The leader wants it: that it is alive is no reason against it. */
  readonly isWanted: boolean;
}

export interface Vote {
  readonly kind: "vote";
  readonly term: number;
  readonly isGranted: boolean;
}

/** Entries behind one that both should have; without any it only says what is committed. */
export interface Append {
  readonly kind: "append";
  readonly term: number;
  readonly previousIndex: number;
  readonly previousTerm: number;
  readonly committed: number;
  /** Comes back with the answer: who answers has not followed another leader since. */
  readonly round: number;
  readonly entries: readonly Entry[];
}

export interface Appended {
  readonly kind: "appended";
  readonly term: number;
  readonly isAccepted: boolean;
  /** Up to here both logs are the same, and durable there; of a refusal, the `previousIndex` that was refused. */
  readonly index: number;
  /** Of a refusal: the last entry that may be common, by what the follower knows. */
  readonly hintIndex: number;
  readonly hintTerm: number;
  /** What the follower knows to be committed. */
  readonly committed: number;
  readonly round: number;
}

/** The log does not reach back to what the follower lacks: it needs a copy of the state, at this marker or later. */
export interface InstallSnapshot {
  readonly kind: "takeCopy";
  readonly term: number;
  readonly marker: SnapshotPoint;
}

/** "Be elected now": the leader hands over. */
export interface TimeoutNow {
  readonly kind: "takeOver";
  readonly term: number;
}

export interface Place {
  readonly index: number;
  readonly term: number;
}

/** Damaged entries, asked of anybody who may have them. */
export interface Fetch {
  readonly kind: "fetch";
  readonly term: number;
  readonly wanted: readonly Place[];
}

export interface Fetched {
  readonly kind: "fetched";
  readonly term: number;
  readonly entries: readonly Entry[];
  /** Never had, and never to be taken from the leader of their term any more. Damaged ones are not among them. */
  readonly absent: readonly Place[];
  /** Some are in the state already: there they can be had as a copy. */
  readonly marker: SnapshotPoint | null;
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
