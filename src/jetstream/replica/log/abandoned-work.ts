// Describes the entries and replies that wait for a commit, which a leader leaves behind when it
// steps down.

import type { TicketQueue } from "../../../base/ticket-queue.ts";
import type { KeptReplies } from "../../stream/committer.ts";
import type { StreamEntry } from "../../stream/stream-entry.ts";

/** A reply of a consumer. `onLate` replaces `onDone` if the leadership ends before the commit. */
export interface CommitWaiter {
  readonly onDone: () => void;
  readonly onLate: (() => void) | undefined;
}

/** A log entry that is not applied yet. */
export interface ProposedEntry {
  readonly index: number;
  readonly size: number;
  /** The ticket of its last change. */
  readonly ticket: number;
  /** One change, an encoded `changes` entry, or null if the entry changes only consumers. */
  readonly content: StreamEntry | Uint8Array | null;
}

/** The work that a leader has left. */
export interface AbandonedWork {
  /** In log order. */
  readonly entries: readonly ProposedEntry[];
  readonly ofStream: KeptReplies;
  readonly ofConsumers: TicketQueue<CommitWaiter>;
}
