// A committer takes the entries that a stream's leader proposes and applies them. The local one applies them at once; that of
// a replicated stream (replica/log-committer.ts) waits until a quorum has them.

import { assert } from "../../base/assert.ts";
import type { MessageStore } from "../store/message-store.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import type { RemoveEntry, StreamEntry } from "./stream-entry.ts";
import type { RetentionView } from "./stream-view.ts";

/** The entry is applied; `removed` is how many messages it took away. */
export type OnCommitted = (removed: number) => void;

/** "full": too much is not committed yet. "leaving": somebody else is about to decide. */
export type CommitRefusal = "full" | "leaving";

export interface Committer {
  /** Why nothing new should be proposed now. What follows from something that was committed is proposed all the same. */
  readonly refusal: CommitRefusal | null;
  /** Gives how many messages a removal took away; 0 also when the entry is not applied yet. */
  propose(entry: StreamEntry, onCommitted?: OnCommitted): number;
  /**
   * Removes the oldest message of the stream or of a subject from the view at once. Returns false if it cannot be read.
   * `endEvictions` must follow before anything else is proposed.
   */
  evict(sequence: number): boolean;
  /** The evictions since the last call commit together with the entry that was proposed before them. */
  endEvictions(): void;
  /** Calls back when everything proposed so far has been applied or abandoned, at once if it already is. */
  whenApplied(onDone: () => void): void;
  /** The place of the last entry: what is answered because of it waits until that is settled. */
  readonly proposed: number;
  /** All up to this place is committed, applied, and survives a loss of power. */
  readonly settled: number;
  /** The stream as it will be behind what is proposed and not applied; null: nothing is in flight. */
  readonly inFlight: RetentionView | null;
  /** Messages in flight. */
  readonly waitingMessages: number;
}

/** The stream, as its committer sees it. */
export interface CommitTarget {
  readonly config: StreamConfig;
  readonly store: MessageStore;
  /** What is applied. */
  readonly stored: RetentionView;
  apply(entry: StreamEntry): number;
  /** Lets the leader act on an entry that was applied. It may propose further entries. */
  follow(entry: StreamEntry): void;
  /** `settled` has moved. */
  onSettled(): void;
  /** What is not settled may be decided elsewhere: nobody here is told of it any more. */
  onAbandoned(): void;
}

/** Observes the entries of an unreplicated stream. Tests use it to check that a replica reaches the same state from them. */
export interface EntryLog {
  /** Before the entry is applied. It may be read until this returns. */
  add(entry: StreamEntry): void;
}

export class LocalCommitter implements Committer {
  readonly refusal: null = null;
  readonly inFlight: null = null;
  readonly waitingMessages = 0;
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

  propose(entry: StreamEntry, onCommitted?: OnCommitted): number {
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
    return this.#store.failure === null && this.propose(this.#eviction) > 0;
  }

  endEvictions(): void {
    // Each one has been applied, and all changes of a turn are synced together.
  }

  whenApplied(onDone: () => void): void {
    onDone();
  }
}
