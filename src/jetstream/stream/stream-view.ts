// Defines the read-only view of a stream that the admission rules use. It covers stored messages
// and those still in flight. All members except `lastSequence`, `lastMessageId`, `sequenceOfId` and
// the bytes in flight may throw UnreadableError.

import type { TextBytes } from "../../base/text-bytes.ts";
import type { IdHash } from "./publish/id-hash.ts";

export interface StreamView {
  readonly lastSequence: number;
  /** The ID of the last message, or "" if it had none. */
  readonly lastMessageId: string;
  /**
   * Returns the sequence of the message with this ID in the duplicate window, or 0 if there is
   * none.
   */
  sequenceOfId(id: IdHash): number;
  /** Returns the last sequence on a subject, which may contain wildcards, or 0 if there is none. */
  lastSequenceOf(subject: string): number;
  /** Returns the number of messages on a literal subject. */
  messagesOf(subject: string): number;
  /** Returns the accounted size of the subject's oldest message, or 0 if there is none. */
  oldestCostOf(subject: string): number;
  readonly messages: number;
  /** The size of the stream as its limits count it. */
  readonly bytes: number;
  /**
   * How much the entries in flight will change `bytes`. The store and the storage budget do not
   * know of this yet.
   */
  readonly bytesInFlight: number;
  /** An upper bound of `bytesInFlight` that ignores removals, and is therefore always cheap. */
  readonly addedBytesInFlight: number;
}

/** What the limit planner needs to know in addition. */
export interface RetentionView extends StreamView {
  /** `lastSequence + 1` if the stream is empty. */
  readonly firstSequence: number;
  /** The oldest message of a literal subject if it has more than `max`, otherwise 0. */
  firstAbove(subject: TextBytes, max: number): number;
  isPresent(sequence: number): boolean;
  /** The subjects of messages that are not stored yet. */
  readonly proposedSubjects: Iterable<string>;
}
