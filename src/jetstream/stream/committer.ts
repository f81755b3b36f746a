// A committer takes the entries that a stream's leader proposes and applies them. The local one
// applies them at once; that of a replicated stream (replica/log/log-committer.ts) waits until a
// quorum has them.

import { assert } from "../../base/assert.ts";
import type { TextBytes } from "../../base/text-bytes.ts";
import type { MessageStore } from "../store/message-store.ts";
import { UnreadableError } from "../store/unreadable.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import type { Removed, RemoveEntry, StreamEntry } from "./stream-entry.ts";
import type { RetentionView } from "./stream-view.ts";

/** Called once the entry is applied. */
export type OnCommitted = (removed: Removed) => void;

/**
 * "full": too many entries are uncommitted. "leaving": leadership is being transferred to another
 * server. "replaced": another server may be leading.
 */
export type CommitRefusal = "full" | "leaving" | "replaced";

export interface Committer {
  /**
   * The reason why no new work should be proposed now. Entries that result from a committed entry
   * are proposed regardless.
   */
  readonly refusal: CommitRefusal | null;
  /**
   * Returns the number of messages that a removal deleted, or 0 if the entry is not applied yet.
   */
  propose(entry: StreamEntry, onCommitted?: OnCommitted): Removed;
  /**
   * Whether a plain draft may be proposed with `replaces` set. If not, the caller must use `evict`.
   */
  readonly takesReplacing: boolean;
  /**
   * Removes the oldest message of the stream or of a subject from the view at once. Returns false
   * if it does not exist, and throws UnreadableError if it cannot be read. `subject` is null if the
   * caller does not know it. `endEvictions` must follow before anything else is proposed.
   */
  evict(sequence: number, subject: TextBytes | null): boolean;
  /**
   * The evictions since the last call commit together with the entry that was proposed before them.
   */
  endEvictions(): void;
  /**
   * Calls back when everything proposed so far has been applied or abandoned, at once if it already
   * is.
   */
  whenApplied(onDone: () => void): void;
  /** Reports that a reply waits for the proposed entries, so they must not wait for later ones. */
  expedite?(): void;
  /**
   * The ticket of the last proposed entry. A reply that depends on the entry waits until this
   * ticket is settled.
   */
  readonly proposed: number;
  /** All entries up to this ticket are committed, applied and durable. */
  readonly settled: number;
  /**
   * The stream as it will be once all proposed entries are applied. Null if no entry is in flight.
   */
  readonly inFlight: RetentionView | null;
  /** The number of messages that are proposed but not applied. */
  readonly waitingMessages: number;
  /** The size of the log entries that are proposed but not applied. */
  readonly waitingBytes: number;
  /** The size of the Raft log in memory, which also has applied entries. Absent without a log. */
  readonly logBytes?: number;
}

/** The parts of a stream that its committer uses. */
export interface CommitTarget {
  readonly config: StreamConfig;
  readonly store: MessageStore;
  /** A view of the applied state, without the entries in flight. */
  readonly stored: RetentionView & { readonly config: StreamConfig };
  apply(entry: StreamEntry): Removed;
  /** Lets the leader act on an entry that was applied. It may propose further entries. */
  follow(entry: StreamEntry): void;
  /** Called when `settled` has advanced. */
  onSettled(): void;
  /**
   * Called when another leader may decide the outcome of the unsettled entries. Returns the replies
   * that wait for them.
   */
  onAbandoned(): KeptReplies;
}

/** Disposing drops the replies that are left. */
export interface KeptReplies extends Disposable {
  /** Whether the publishers then get an error. */
  readonly endsWithError: boolean;
  /** The reply subjects of the plain PubAcks among the oldest `maxCount` replies. */
  repliesBySequence(maxCount: number): ReadonlyMap<number, string>;
  /**
   * Sends those up to a ticket that has been committed after all. `isLeading` is true if this
   * server has been elected again.
   */
  release(ticket: number, isLeading: boolean): void;
}

/**
 * Observes the entries of an unreplicated stream. Tests use it to check that a replica reaches the
 * same state from them.
 */
export interface EntryLog {
  /** Called before the entry is applied. The entry is only valid during the call. */
  add(entry: StreamEntry): void;
}

export class LocalCommitter implements Committer {
  readonly refusal: null = null;
  readonly inFlight: null = null;
  readonly waitingMessages = 0;
  readonly waitingBytes = 0;
  readonly takesReplacing = true;
  readonly #target: CommitTarget;
  readonly #store: MessageStore;
  readonly #log: EntryLog | null;
  readonly #eviction: RemoveEntry = {
    kind: "remove",
    sequence: 0,
    erases: false,
    isAcknowledged: false,
  };
  #isApplying = false;

  constructor(target: CommitTarget, log: EntryLog | null) {
    this.#target = target;
    this.#store = target.store;
    this.#log = log;
  }

  get proposed(): number {
    return this.#store.written;
  }

  get settled(): number {
    return this.#store.durable;
  }

  propose(entry: StreamEntry, onCommitted?: OnCommitted): Removed {
    assert(!this.#isApplying, "an entry was proposed while another was being applied");
    this.#log?.add(entry);
    this.#isApplying = true;
    const removed = this.#target.apply(entry);
    this.#isApplying = false;
    onCommitted?.(removed);
    this.#target.follow(entry);
    return removed;
  }

  evict(sequence: number): boolean {
    this.#eviction.sequence = sequence;
    const removed = this.#store.failure === null ? this.propose(this.#eviction) : 0;
    if (removed === "unavailable") {
      throw new UnreadableError("the message to evict cannot be read");
    }
    return removed > 0;
  }

  endEvictions(): void {
    // Each one has been applied, and all changes of a turn are synced together.
  }

  whenApplied(onDone: () => void): void {
    onDone();
  }
}
