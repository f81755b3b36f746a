// Everything that can happen to a stream, as data: what the committer carries and apply.ts does. An entry says what happened,
// numbers and times included, and nothing that would have to be decided again: applied once more, to a stream that has come
// further since, it changes nothing.

import type { StreamConfig } from "./config/stream-config.ts";
import type { DraftRun } from "./publish/draft-run.ts";
import type { MessageDraft } from "./publish/message-draft.ts";

export type StreamEntry =
  | MessageDraft
  | DraftRun
  | BatchEntry
  | SkipEntry
  | RemoveEntry
  | PurgeEntry
  | ClearEntry
  | PurgedEntry
  | ConfigureEntry
  | OriginsEntry;

/** Messages that are stored together, or not at all. */
export interface BatchEntry {
  readonly kind: "batch";
  readonly drafts: readonly MessageDraft[];
}

/** All sequences below `next` count as deleted. */
export interface SkipEntry {
  readonly kind: "skip";
  readonly next: number;
}

/** Who makes many of them reuses one. */
export interface RemoveEntry {
  readonly kind: "remove";
  sequence: number;
  readonly erases: boolean;
  /** A consumer was the last to need the message: no other one has to hear of it. */
  readonly isAcknowledged: boolean;
}

/** All messages on these subjects went, below a sequence; one behind the last lets the stream go on there. */
export interface PurgeEntry {
  readonly kind: "purge";
  /** "" is all. */
  readonly filter: string;
  readonly below: number;
  /** Few enough to tell consumers of each. */
  readonly isFew: boolean;
  /** Limits pushed the messages out: consumers treat each like a single removal. Older servers ignore this. */
  readonly isEviction?: boolean;
}

/** A step of a purge that is too wide for one entry: between these sequences, and nobody is told. */
export interface ClearEntry {
  readonly kind: "clear";
  /** "" is all. */
  readonly filter: string;
  readonly from: number;
  readonly below: number;
}

/** The steps are done: whom they concern is told. */
export interface PurgedEntry {
  readonly kind: "purged";
  /** "" is all. */
  readonly filter: string;
}

export interface ConfigureEntry {
  readonly kind: "configure";
  readonly config: StreamConfig;
}

/** Where the stream stands in its mirror's origin or in its sources, as far as its messages do not say it. */
export interface OriginsEntry {
  readonly kind: "origins";
  /** As source/origin-journal.ts has it. */
  readonly state: readonly unknown[];
}
