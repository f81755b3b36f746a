// Commits the entries of a replicated stream: appends each entry to the Raft log and applies it once it is committed. Until then,
// the stream's rules see it through `inFlight`.

import type { CopyBytes } from "../../base/bytes.ts";
import { unavailableOrRethrow } from "../store/unreadable.ts";
import type { CommitRefusal, CommitTarget, Committer, OnCommitted } from "../stream/committer.ts";
import type { Removed, StreamEntry } from "../stream/stream-entry.ts";
import type { RetentionView } from "../stream/stream-view.ts";
import { ConsumerRecorder } from "./consumer-recorder.ts";
import { readEntry } from "./entry-reader.ts";
import { EntryWriter } from "./entry-writer.ts";
import { EvictionEntries } from "./eviction-entries.ts";
import { ProposedView } from "./proposed-view.ts";

export interface ReplicatedLog {
  /** Returns the entry's index, which is above that of the previous one. Nothing is committed before this returns. */
  append(entry: Uint8Array): number;
  /** This leader commits the entries from `first` to `last`, appended in this turn, in one step. */
  commitTogether(first: number, last: number): void;
  /** See `Committer.hasLease`. */
  hasLease(nowMillis: number): boolean;
  readonly refusal: CommitRefusal | null;
}

interface Waiting {
  readonly index: number;
  readonly onDone: () => void;
}

interface Proposal {
  readonly index: number;
  readonly entry: StreamEntry;
  readonly onCommitted: OnCommitted | undefined;
}

export class LogCommitter implements Committer {
  proposed = 0;
  settled = 0;
  /** The stream's consumers record their changes in the same log. */
  readonly consumers: ConsumerRecorder;
  readonly #target: CommitTarget;
  readonly #log: ReplicatedLog;
  readonly #writer: EntryWriter;
  readonly #evictions: EvictionEntries = new EvictionEntries();
  #proposals: Proposal[] = [];
  /** Replies of consumers, in order. They are dropped when the leadership ends. */
  #waiting: Waiting[] = [];
  /** Callers of `whenApplied`, in order. */
  #awaitingApply: Waiting[] = [];
  /** The index of the last entry of the stream or of a consumer. */
  #last = 0;
  #view: ProposedView | null = null;

  constructor(target: CommitTarget, log: ReplicatedLog, createdNanos: bigint, copy?: CopyBytes) {
    this.#target = target;
    this.#log = log;
    this.#writer = new EntryWriter(createdNanos, copy);
    this.consumers = new ConsumerRecorder(
      (entry) => this.#append(entry),
      (onDone) => this.#whenCommitted(onDone),
    );
  }

  get refusal(): CommitRefusal | null {
    return this.#log.refusal;
  }

  get waitingMessages(): number {
    return this.#view?.proposedMessages ?? 0;
  }

  get inFlight(): RetentionView | null {
    return this.#view;
  }

  propose(entry: StreamEntry, onCommitted?: OnCommitted): Removed {
    this.consumers.before(entry);
    const bytes = this.#writer.write(entry).slice();
    const kept = readEntry(bytes);
    if (kept === null || kept.kind === "consumer") {
      throw new TypeError(`a log entry of kind ${entry.kind} cannot be decoded`);
    }
    this.proposed = this.#append(bytes);
    this.#proposals.push({ index: this.proposed, entry: kept, onCommitted });
    this.#openView().add(kept);
    return 0;
  }

  hasLease(nowMillis: number): boolean {
    return this.#log.hasLease(nowMillis);
  }

  evict(sequence: number, knownSubject: string | null): boolean {
    const subject = this.#openView().evict(sequence, knownSubject);
    if (subject !== null) {
      this.#evictions.add(sequence, subject);
    }
    return subject !== null;
  }

  endEvictions(): void {
    if (this.#view !== null && !this.#evictions.isEmpty) {
      const cause = this.proposed;
      for (const entry of this.#evictions.take(this.#firstSequence(this.#view))) {
        this.propose(entry);
      }
      if (cause > this.settled) {
        this.#log.commitTogether(cause, this.proposed);
      }
    }
    this.#closeViewIfIdle();
  }

  whenApplied(onDone: () => void): void {
    if (this.#proposals.length === 0) {
      onDone();
    } else {
      this.#awaitingApply.push({ index: this.proposed, onDone });
    }
  }

  /** Applies the proposals up to this index, and then lets the stream act on them. */
  committed(index: number): void {
    const done = takeUpTo(this.#proposals, index);
    for (const { entry, onCommitted } of done) {
      const removed = this.#target.apply(entry);
      this.#view?.applied();
      onCommitted?.(removed);
    }
    this.#closeViewIfIdle();
    this.settled = index;
    for (const { entry } of done) {
      this.#target.follow(entry);
    }
    this.#target.onSettled();
    for (const { onDone } of takeUpTo(this.#waiting, index)) {
      onDone();
    }
    for (const { onDone } of takeUpTo(this.#awaitingApply, index)) {
      onDone();
    }
  }

  /** This server no longer leads the stream. Uncommitted entries may be lost, so they are not acknowledged to clients. */
  abandon(): void {
    const awaiting = this.#awaitingApply;
    this.#proposals = [];
    this.#waiting = [];
    this.#awaitingApply = [];
    this.#view = null;
    this.proposed = this.settled;
    this.#last = this.settled;
    this.consumers.forget();
    this.#target.onAbandoned();
    for (const { onDone } of awaiting) {
      onDone();
    }
  }

  /** Appends the changes that consumers made in this turn. */
  flush(): void {
    this.consumers.flush();
  }

  /** Returns 0 if it is unknown. Other replicas may have older messages that this one has lost, which a purge would also remove. */
  #firstSequence(view: ProposedView): number {
    try {
      return this.#target.store.lost === null ? view.firstSequence : 0;
    } catch (failure) {
      unavailableOrRethrow(failure);
      return 0;
    }
  }

  #append(entry: Uint8Array): number {
    this.#last = this.#log.append(entry);
    return this.#last;
  }

  #whenCommitted(onDone: () => void): void {
    if (this.#last <= this.settled) {
      onDone();
    } else {
      this.#waiting.push({ index: this.#last, onDone });
    }
  }

  #openView(): ProposedView {
    const { store, stored, config } = this.#target;
    this.#view ??= new ProposedView(store, stored, config.storage);
    return this.#view;
  }

  #closeViewIfIdle(): void {
    if (this.#view?.isEmpty === true) {
      this.#view = null;
    }
  }
}

/** Removes and returns the items at the front of the queue whose index is at most `last`. */
function takeUpTo<Item extends { readonly index: number }>(queue: Item[], last: number): Item[] {
  const end = queue.findIndex(({ index }) => index > last);
  return queue.splice(0, end < 0 ? queue.length : end);
}
