// Defines the entries that describe every change to a stream. The committer carries them and
// apply.ts applies them. An entry records all decisions, including sequences and timestamps, so
// applying it again to a stream that has since advanced changes nothing.

import type { SequenceSet } from "../../base/sequence-set.ts";
import type { RemoteObject, TierChange } from "../store/store-tier.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import type { MessageDraft } from "./publish/message-draft.ts";

export type StreamEntry =
  | MessageDraft
  | BatchEntry
  | SkipEntry
  | RemoveEntry
  | PurgeEntry
  | ClearEntry
  | PurgedEntry
  | ConfigureEntry
  | OriginsEntry
  | TierEntry
  | AdoptEntry;

/** Messages that are stored atomically. */
export interface BatchEntry {
  readonly kind: "batch";
  readonly drafts: readonly MessageDraft[];
}

/** All sequences below `next` count as deleted. */
export interface SkipEntry {
  readonly kind: "skip";
  readonly next: number;
}

/** Removes one message. `sequence` is mutable so that frequent callers can reuse one object. */
export interface RemoveEntry {
  readonly kind: "remove";
  sequence: number;
  readonly erases: boolean;
  /**
   * The last consumer that needed the message acknowledged it, so no other consumer has to be
   * notified.
   */
  readonly isAcknowledged: boolean;
}

/**
 * Removes all matching messages with a sequence less than `below`. If `below` is past the end, the
 * stream continues at that sequence.
 */
export interface PurgeEntry {
  readonly kind: "purge";
  /** An empty filter means all subjects. */
  readonly filter: string;
  readonly below: number;
  /** Whether few enough messages are removed to notify consumers of each one. */
  readonly isFew: boolean;
  /**
   * Limits pushed the messages out: consumers treat each like a single removal.
   */
  readonly isEviction?: boolean;
  /** A request has purged the whole stream, so the payloads must also leave all files. */
  readonly erases?: boolean;
}

/**
 * One step of a purge that is too large for one entry. It covers a range of sequences and does not
 * notify consumers.
 */
export interface ClearEntry {
  readonly kind: "clear";
  /** An empty filter means all subjects. */
  readonly filter: string;
  readonly from: number;
  readonly below: number;
}

/** Follows the last step of such a purge and notifies the affected consumers. */
export interface PurgedEntry {
  readonly kind: "purged";
  /** An empty filter means all subjects. */
  readonly filter: string;
}

export interface ConfigureEntry {
  readonly kind: "configure";
  readonly config: StreamConfig;
}

/**
 * Records the stream's position in its mirror origin or sources, where the stored messages do not
 * show it.
 */
export interface OriginsEntry {
  readonly kind: "origins";
  /** In the format of source/origin-journal.ts. */
  readonly state: readonly unknown[];
}

/** Records a new uploader, or an object that it has uploaded. */
export type TierEntry = TierChange & { readonly kind: "tier" };

/**
 * Adds an object whose messages the stream may not have yet. Snapshots and restores use it; a
 * replicated leader never proposes it.
 */
export interface AdoptEntry {
  readonly kind: "adopt";
  readonly object: RemoteObject;
  readonly index: Uint8Array;
  /** The removed sequences in the object's range. */
  readonly removed: SequenceSet;
}

/**
 * The number of messages that an entry removed. "unavailable" means that the disk could not read
 * some of them; later-removals.ts then finishes the removal.
 */
export type Removed = number | "unavailable";

/** Whether the entry may remove messages. */
export function mayRemove(entry: StreamEntry): boolean {
  switch (entry.kind) {
    case "append":
      return entry.replaces || entry.rollup !== "" || entry.purgesSchedule !== "";
    case "skip":
    case "configure":
    case "origins":
    case "tier":
    case "adopt":
      return false;
    default:
      return true;
  }
}
