// Between a decision and its doing. The local one does it at once; another one first lets a quorum have the entry.

import { assert } from "../../base/assert.ts";
import type { MessageStore } from "../store/message-store.ts";
import type { StreamConfig } from "./config/stream-config.ts";
import type { StreamEntry } from "./stream-entry.ts";
import type { StreamView } from "./stream-view.ts";

/** The entry is applied; `removed` is how many messages it took away. */
export type OnCommitted = (removed: number) => void;

/** "full": too much is not committed yet. "leaving": somebody else is about to decide. */
export type CommitRefusal = "full" | "leaving";

export interface Committer {
  /** Why nothing new should be proposed now. What follows from something that was committed is proposed all the same. */
  readonly refusal: CommitRefusal | null;
  /** Gives how many messages a removal took away; 0 also when the entry is not applied yet. */
  propose(entry: StreamEntry, onCommitted?: OnCommitted): number;
  /** The place of the last entry: what is answered because of it waits until that is settled. */
  readonly proposed: number;
  /** All up to this place is committed, applied, and survives a loss of power. */
  readonly settled: number;
  /** The stream as it will be behind what is proposed and not applied; null: nothing is in flight. */
  readonly inFlight: StreamView | null;
  /** Messages in flight. */
  readonly waitingMessages: number;
}

/** The stream, as its committer sees it. */
export interface CommitTarget {
  readonly config: StreamConfig;
  readonly store: MessageStore;
  /** What is applied. */
  readonly stored: StreamView;
  apply(entry: StreamEntry): number;
  /** Decides what follows from an entry that was applied, and may propose that. `isLast` of those that were applied together. */
  follow(entry: StreamEntry, isLast: boolean): void;
  /** `settled` has moved. */
  onSettled(): void;
  /** What is not settled may be decided elsewhere: nobody here is told of it any more. */
  onAbandoned(): void;
}

/** Who keeps what happens: a recorder, or one who carries it to replicas. It makes bytes of it, if it wants any. */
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
    assert(!this.#isApplying, "an entry is proposed while another one is applied");
    this.#log?.add(entry);
    this.#isApplying = true;
    const removed = this.#target.apply(entry);
    this.#isApplying = false;
    onCommitted?.(removed);
    this.#target.follow(entry, true);
    return removed;
  }
}
