// Defines the interface through which a stream notifies its consumers of stored and removed messages. It is all that a stream
// knows of them.

import type { SubjectFilter } from "../store/subject-filter.ts";

export interface StreamListener {
  readonly filter: SubjectFilter;
  /**
   * Messages up to this sequence are durable and may be delivered, and at least one new message matches the filter. Called at
   * most once per turn and listener, however many messages were stored.
   */
  onStored(lastSequence: number): void;
  /** A message was removed by something other than this listener's acknowledgement. `isPurged` is true if a purge removed it. */
  onRemoved(sequence: number, isPurged?: boolean): void;
  /**
   * Many messages were removed, so the listener must recount its pending messages. `isPrefix` means that all were before the first
   * remaining one, and `isReported` that `onPurging` has covered all of them.
   */
  onPurged(isPrefix?: boolean, isReported?: boolean): void;
  /** A long purge has removed messages in this range, which may be empty. `onPurged` follows. */
  onPurging?(from: number, below: number): void;
  /** Whether the listener still needs this message, which matches its filter. Used by interest and work-queue retention. */
  needs(sequence: number): boolean;
}
