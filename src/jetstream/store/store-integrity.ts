// Defines what a store on disk offers for finding and repairing damage. Every sequence up to the
// last one is in one of three states: present; lost (stored and never removed, but unreadable
// here); or removed. A damaged message counts as present until a read or the scrubber finds the
// damage, and as lost from then on.

import type { SequenceSet } from "../../base/sequence-set.ts";
import type { MessageView } from "./message-view.ts";

export type SequenceView = Pick<
  SequenceSet,
  "size" | "has" | "countBetween" | "nextPresent" | "nextAbsent" | "eachRun"
>;

/** Counted since the store was opened. */
export interface IntegrityCounts {
  /** Segment files in which damage was found. */
  damagedSegments: number;
  /** Messages that were restored from another replica or from the cache. */
  repairedMessages: number;
  /** Messages in which this replica differed from the others. */
  divergentMessages: number;
}

export interface StoreIntegrity {
  readonly lost: SequenceView;
  /**
   * The lost messages that another replica may still have. Always empty for an unreplicated stream.
   */
  readonly awaited: SequenceView;
  readonly counts: IntegrityCounts;
  /** True if damage was found since the store was opened, so that tombstones may be missing too. */
  readonly hasSeenDamage: boolean;

  /** Whether readers have to wait for a lost message in this range. */
  awaits(from: number, below: number): boolean;
  /**
   * Calls back once, when awaited messages may have been restored, removed or given up. Does
   * nothing if none are awaited.
   */
  whenRepaired(onRepaired: () => void): void;
  /** The first present message from this sequence on; Infinity when there is none. */
  nextPresent(from: number): number;
  /** The first sequence from this one on that is lost, removed or not used yet. */
  nextAbsent(from: number): number;
  /**
   * Reads a present message without adding to the cache. Returns false if it is now lost or remote,
   * or if the disk fails.
   */
  peek(sequence: number, into: MessageView): boolean;
  /**
   * Like `peek`, but also reads a remote message whose segment has not been deleted yet. A snapshot
   * makes all uploaded messages remote at once.
   */
  peekStored(sequence: number, into: MessageView): boolean;
  /**
   * Prefetches about this many bytes of records, from a sequence on. It may call back at once, and
   * never does after the store is closed.
   */
  prefetch(from: number, bytes: number, onDone: () => void): void;
  /**
   * Reads many present messages without a buffer for each block. It never throws; `peek` decides
   * about a message that it lacks.
   */
  beginPeeks(): { describe(sequence: number, into: MessageView): boolean };
  /**
   * A 32-bit hash of the message's time, subject, headers and body. It is the same on every
   * replica.
   */
  hashOf(message: MessageView): number;
  /**
   * Charges background reads against the server's rate limit. Returns the milliseconds to wait
   * before reading more.
   */
  reserve(bytes: number): number;

  /** Marks absent sequences, none above the last one, as lost and awaited. */
  markLost(first: number, last: number): void;
  /**
   * Drops a present message whose content differs from that of the other replicas, and marks it as
   * lost. Does nothing if the disk fails.
   */
  discard(sequence: number): void;
  /**
   * Records that any lost messages in this range were removed. Present messages are not affected.
   */
  removeLost(first: number, last: number): void;
  /**
   * Records that no replica has these messages. They stay lost, and readers no longer wait for
   * them.
   */
  giveUp(first: number, last: number): void;
  /**
   * Keeps readers waiting, because a replica that may have an awaited message has not replied yet.
   */
  keepWaiting(): void;
}

export type SequenceState = "present" | "lost" | "removed";

/**
 * The state of a sequence that the store has reached, and the last sequence of the run that has the
 * same state.
 */
export function runAt(
  integrity: StoreIntegrity,
  sequence: number,
): { readonly state: SequenceState; readonly last: number } {
  const present = integrity.nextPresent(sequence);
  if (present === sequence) {
    return { state: "present", last: integrity.nextAbsent(sequence) - 1 };
  }
  const lost = integrity.lost.nextPresent(sequence);
  return lost === sequence
    ? { state: "lost", last: integrity.lost.nextAbsent(sequence) - 1 }
    : { state: "removed", last: (lost < 0 ? present : Math.min(present, lost)) - 1 };
}
