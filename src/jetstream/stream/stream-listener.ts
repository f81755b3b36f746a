// Defines the interface through which a stream notifies its consumers of stored and removed
// messages. It is all that a stream knows of them.

import type { MessageView } from "../store/message-view.ts";
import type { SubjectFilter } from "../store/subject-filter.ts";
import type { StreamLimit } from "./removal/limit-removals.ts";

/**
 * A count of undelivered messages that follows bulk removals, so that it never has to be repeated.
 */
export interface Backlog {
  /** True while the count is only an upper bound. */
  readonly isCounting: boolean;
  /** Whether `removedMany` must be called when all messages below this sequence are removed. */
  reachesBelow(sequence: number): boolean;
  /** Receives the removed messages that match the listener's filter, in ascending order. */
  removedMany(sequences: readonly number[]): void;
}

/** The jobs of a work queue that wait for a worker to return, and that no copy may drain. */
export interface JobReservations {
  readonly isEmpty: boolean;
  reserves(job: MessageView): boolean;
}

export interface StreamListener {
  readonly filter: SubjectFilter;
  /** The listener feeds a mirror or source, so it may share a work queue's jobs with a worker. */
  readonly isSourcing?: boolean;
  /**
   * The messages up to this sequence may have been delivered under another filter, so another
   * listener of a work queue may have taken over their subjects.
   */
  readonly formerFilterUpTo?: number;
  /**
   * Messages up to this sequence are durable and may be delivered, and at least one new message
   * matches the filter. Called at most once per turn and listener, however many messages were
   * stored.
   */
  onStored(lastSequence: number): void;
  /**
   * A message was removed by something other than this listener's acknowledgement. `isPurged` is
   * true if a purge removed it. `limit` is set if this server removed it for that limit.
   */
  onRemoved(sequence: number, isPurged?: boolean, limit?: StreamLimit | null): void;
  /**
   * This server is about to remove the messages below this sequence in bulk, for a limit.
   * `onExpired` follows, after `onPurged` if any message was removed.
   */
  onExpiring?(below: number, limit: StreamLimit): void;
  onExpired?(below: number, limit: StreamLimit): void;
  /** Absent or null unless the listener counts its undelivered messages. */
  readonly backlog?: Backlog | null;
  /**
   * Many messages were removed, and `backlog` has been adjusted. `isPrefix` means that all were
   * before the first remaining one, and `isReported` that `onPurging` has covered all of them.
   */
  onPurged(isPrefix?: boolean, isReported?: boolean): void;
  /** A long purge has removed messages in this range, which may be empty. `onPurged` follows. */
  onPurging?(from: number, below: number): void;
  /**
   * Whether the listener still needs this message, which matches its filter. Used by interest and
   * work-queue retention.
   */
  needs(sequence: number): boolean;
  /**
   * Whether the listener's state proves that this matching message was acknowledged or terminated.
   * Without that proof, a work queue keeps a job even if no listener needs it. Absent unless the
   * listener is a running consumer.
   */
  provesAcknowledged?(message: MessageView): boolean;
  /** The same object for all running consumers of a work queue. */
  readonly reservations?: JobReservations | undefined;
}
