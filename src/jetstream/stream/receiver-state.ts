// Defines what a leader knows about a consumer's clients apart from the Raft log: waiting pull
// requests, the pin and flow control. The next leader continues from it
// (docs/internals/handover.md). Times are on this server's monotonic clock.

import type { KeptMessage, PassingMessage } from "../../broker/message.ts";
import type { StreamName } from "./stream-name.ts";

/** Exceeds every term. It also stands for a term that is unknown. */
export const anyTerm: number = Number.MAX_SAFE_INTEGER;

export interface PullPriority {
  readonly group: string;
  readonly minPending: number;
  readonly minAckPending: number;
  /** The pin ID that the client was given. */
  readonly id: string;
  readonly priority: number;
}

/**
 * No tally counts the request, because it entered the cluster at a leader or its client has moved.
 */
export const noEntry = "";
/**
 * A tally may count the request. It came through a gateway, or was loaded from a file.
 */
export const unknownEntry = "?";
/**
 * This server forwarded the request before it became the leader. It drops its tally, so followers
 * see `noEntry`.
 */
export const ownEntry = ".";

/**
 * Says how far an entry server's tally covers a request, and the earlier ones with its reply
 * subject.
 */
export interface PullOrigin {
  /**
   * The ID of the server whose route carried the request, `noEntry`, `unknownEntry` or `ownEntry`.
   */
  readonly entry: string;
  /**
   * What the reply subject is owed beyond that server's tally, because earlier requests took
   * another way.
   */
  readonly uncounted: number;
  readonly uncountedBytes: number;
  /**
   * This request's number among the requests since the reply subject last had none open, and when
   * the first of them arrived.
   */
  readonly ordinal: number;
  readonly sinceAt: number;
}

export const unknownOrigin: PullOrigin = {
  entry: unknownEntry,
  uncounted: 0,
  uncountedBytes: 0,
  ordinal: 1,
  sinceAt: Number.POSITIVE_INFINITY,
};

/** The part of a pull request that is still to be served. */
export interface OpenPull {
  readonly kind: "pull";
  readonly consumer: string;
  readonly reply: string;
  readonly batch: number;
  /** 0 for no limit. */
  readonly maxBytes: number;
  readonly delivered: number;
  readonly noWait: boolean;
  /** Infinity if the request does not expire. */
  readonly expiresAt: number;
  readonly heartbeatMillis: number;
  readonly heartbeatAt: number;
  /** `priority.id` is the pin that the request carried or was assigned. */
  readonly priority: PullPriority | null;
  readonly origin: PullOrigin;
}

/**
 * A reply subject whose requests have continued after a leader's failure. That leader may return
 * with outdated copies until `untilMillis`.
 */
export interface ContinuedReply {
  readonly kind: "continued";
  readonly consumer: string;
  readonly reply: string;
  /**
   * The copies of leaders up to this term are outdated. It is `anyTerm` until another leader fails,
   * which may have newer requests.
   */
  readonly outdatedTerm: number;
  readonly untilMillis: number;
}

export interface PinState {
  readonly kind: "pin";
  readonly consumer: string;
  readonly id: string;
  readonly group: string;
  readonly pinnedNanos: bigint;
  readonly lastSeenAt: number;
}

export interface FlowState {
  readonly windowBytes: number;
  readonly bytesInFlight: number;
  readonly requestBytes: number;
  readonly unanswered: string;
}

export interface PushState {
  readonly kind: "push";
  readonly consumer: string;
  /** When the last message or heartbeat was sent. */
  readonly sentAt: number;
  readonly flow: FlowState | null;
}

/** The last delivery of an ordered consumer, whose position the log has only with a delay. */
export interface LastDelivery {
  readonly kind: "delivery";
  readonly consumer: string;
  readonly streamSequence: number;
  readonly consumerSequence: number;
  readonly deliveredAt: number;
}

export type ReceiverState = OpenPull | PinState | PushState | LastDelivery | ContinuedReply;

export interface StreamStates extends StreamName {
  readonly states: readonly ReceiverState[];
}

/** An object whose state the leader reports to its followers. */
export interface Reportable {
  /** 0 while the followers have no copy. */
  reportId: number;
  /** False if there is nothing for a next leader to continue. */
  readonly hasState: boolean;
  readonly state: ReceiverState;
}

export function statesOf(items: readonly Reportable[]): readonly ReceiverState[] {
  return items.filter(({ hasState }) => hasState).map(({ state }) => state);
}

/** A delivery that was recorded, but reached no client. */
export interface UnsentDelivery {
  readonly sequence: number;
  readonly deliveries: number;
}

export interface Reporter {
  readonly term: number;
  /** The term of the last log entry of an earlier leader, or 0 if that is unknown. */
  readonly previousTerm: number;
  /** Whether the followers have the complete and final state. Nothing more is reported then. */
  readonly hasHandedOver: boolean;
  /**
   * After a pause of this process, and until a quorum confirms the leadership, a time up to a
   * second before that pause. Otherwise Infinity.
   */
  pausedSince(): number;
  /** A change that is not urgent is reported within a second. */
  changed(item: Reportable, isUrgent: boolean): void;
  /**
   * Reports an urgent new item in this turn, before anything more is written to the link that it
   * came from.
   */
  reportBefore(item: Reportable, link: PassingMessage["origin"]): void;
}

export function mayBeReplaced(reporter: Reporter | undefined): boolean {
  return reporter !== undefined && reporter.pausedSince() !== Number.POSITIVE_INFINITY;
}

/** What a consumer's previous leader has left to it. */
export interface Inheritance {
  readonly states: readonly ReceiverState[];
  /**
   * 0 after a handover. After a failure the states may be outdated, and entry servers get this long
   * to correct them.
   */
  readonly settleMillis: number;
}

export interface PassOnOptions {
  /** The requests were never reported, so there is no other copy. */
  readonly isLate?: boolean;
  readonly term?: number | undefined;
  /**
   * The ID of an entry server that resumes the requests itself, unless their subscriber is on
   * another server.
   */
  readonly entry?: string;
}

/** By default, it goes to the consumer's pull subject. */
export type LeaderNotice = Partial<Pick<KeptMessage, "subject" | "reply" | "headers" | "body">>;

/** Encodes messages at the time when they are sent. */
export type LeaderNotices = (nowMillis: number) => readonly LeaderNotice[];

/** What the pull consumers of a clustered stream need from the cluster. */
export interface PullCluster {
  /** When this server last lost another one, whose clients then reconnect. */
  readonly serverLostAt: number;
  readonly serverId: string;
  /** See `PullOrigin.entry`. An entry server resumes the request if this server fails. */
  entryOf(request: PassingMessage, stream: StreamName): string;
  /** Whether a status would reach no client now. */
  isAway(account: string, reply: string): boolean;
  /**
   * Sends a status to the return address of a request that came through a service import. Returns
   * false if no client listens there.
   */
  endAtReturnAddress(account: string, pull: OpenPull): boolean;
  /**
   * Reports requests that the next leader continues. This server may be their entry server from now
   * on.
   */
  readonly onHandedOver: (stream: StreamName, pulls: readonly OpenPull[]) => void;
  /**
   * Sends these messages to the consumer's next leader, unless there is none within `waitMillis`.
   */
  passOnNotices(
    stream: StreamName,
    consumer: string,
    waitMillis: number,
    notices: LeaderNotices,
  ): void;
  /** Sends requests that were not handed over to the stream's next leader. */
  passOn(stream: StreamName, pulls: readonly OpenPull[], options: PassOnOptions): void;
}
