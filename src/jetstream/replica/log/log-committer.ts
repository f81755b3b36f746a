// Commits the changes of a replicated stream: appends them to the Raft log and applies them once
// they are committed. Until then, the stream's rules see them through `inFlight`. The frequent
// changes of a turn share one log entry; any other change gets its own.

import type { CopyBytes } from "../../../base/bytes.ts";
import { clearList } from "../../../base/lists.ts";
import type { TextBytes } from "../../../base/text-bytes.ts";
import { TicketQueue } from "../../../base/ticket-queue.ts";
import { hasWildcardBytes } from "../../../subjects/subject.ts";
import { unavailableOrRethrow } from "../../store/unreadable.ts";
import type {
  CommitRefusal,
  CommitTarget,
  Committer,
  OnCommitted,
} from "../../stream/committer.ts";
import type { Removed, RemoveEntry, StreamEntry } from "../../stream/stream-entry.ts";
import type { RetentionView } from "../../stream/stream-view.ts";
import type { AbandonedWork, CommitWaiter, ProposedEntry } from "./abandoned-work.ts";
import { ChangesReader } from "./changes-reader.ts";
import { ChangesWriter, type FrequentChange, isFrequent } from "./changes-writer.ts";
import { ConsumerRecorder } from "./consumer-recorder.ts";
import { readEntry } from "./entry-reader.ts";
import { EntryWriter } from "./entry-writer.ts";
import { ProposedView } from "./proposed-view.ts";

export interface ReplicatedLog {
  /**
   * Returns the entry's index, which is above that of the previous one. Nothing is committed before
   * this returns.
   */
  append(entry: Uint8Array): number;
  /** This leader commits the entries from `first` to `last`, appended in this turn, in one step. */
  commitTogether(first: number, last: number): void;
  /** Requests a call to `LogCommitter.appendChanges` at the end of the turn. */
  wantAppend(): void;
  readonly refusal: CommitRefusal | null;
  /** The size of the entries in memory. */
  readonly memoryBytes?: () => number;
}

interface Proposal extends ProposedEntry {
  readonly onCommitted: OnCommitted | undefined;
}

/**
 * This many consecutive evictions on one subject become one purge. Fewer are cheaper as single
 * removals.
 */
const minPurgedMessages = 8;

export class LogCommitter implements Committer {
  proposed = 0;
  settled = 0;
  waitingBytes = 0;
  /** The stream's consumers record their changes in the same log. */
  readonly consumers: ConsumerRecorder;
  readonly #target: CommitTarget;
  readonly #log: ReplicatedLog;
  readonly #writer: EntryWriter;
  /** The changes that are not in the log yet. */
  readonly #changes: ChangesWriter;
  readonly #reader: ChangesReader = new ChangesReader();
  readonly #evictions: EvictionEntries = new EvictionEntries();
  readonly #view: ProposedView;
  #proposals: Proposal[] = [];
  /** Replies of consumers, in order. */
  #waiting: TicketQueue<CommitWaiter> = new TicketQueue();
  /** Callers of `whenApplied`, in order. */
  readonly #awaitingApply: TicketQueue<() => void> = new TicketQueue();
  /**
   * The ticket of the last change of the stream or of a consumer, and of the last one that is in
   * the log.
   */
  #last = 0;
  #appended = 0;
  /** Whether a reply waits for `#changes`. */
  #isAwaited = false;

  constructor(target: CommitTarget, log: ReplicatedLog, createdNanos: bigint, copy?: CopyBytes) {
    this.#target = target;
    this.#log = log;
    this.#writer = new EntryWriter(createdNanos, copy);
    this.#changes = new ChangesWriter(copy);
    this.#view = new ProposedView(target, () => this.#changes.bytes);
    this.consumers = new ConsumerRecorder(
      (entry) => this.#appendAlone(entry, null),
      (name, ledger) => this.#addLedger(name, ledger),
      (onDone, onLate) => this.#whenCommitted(onDone, onLate),
    );
  }

  get logBytes(): number {
    return this.#log.memoryBytes?.() ?? 0;
  }

  get refusal(): CommitRefusal | null {
    return this.#log.refusal;
  }

  /** Only a `changes` entry can express `replaces`. */
  get takesReplacing(): boolean {
    return this.#mayShare;
  }

  get waitingMessages(): number {
    return this.#view.proposedMessages;
  }

  get inFlight(): RetentionView | null {
    return this.#view.isEmpty ? null : this.#view;
  }

  propose(entry: StreamEntry, onCommitted?: OnCommitted): Removed {
    this.consumers.before(entry);
    if (onCommitted === undefined && this.#mayShare && isFrequent(entry)) {
      this.#addChange(entry);
      return 0;
    }
    const bytes = this.#writer.write(entry).slice();
    // The caller reuses the entry and its buffers.
    const kept = readEntry(bytes);
    if (kept === null || kept.kind === "consumer") {
      throw new TypeError(`a log entry of kind ${entry.kind} cannot be decoded`);
    }
    this.#appendAlone(bytes, kept, onCommitted);
    this.proposed = this.#last;
    this.#view.addEntry(kept);
    return 0;
  }

  evict(sequence: number, subject: TextBytes | null): boolean {
    const isEvicted = this.#view.evict(sequence, subject);
    if (isEvicted) {
      this.#evictions.add(sequence, subject);
    }
    return isEvicted;
  }

  endEvictions(): void {
    if (!this.#evictions.isEmpty) {
      const cause = this.proposed;
      this.#evictions.take(this.#firstSequence(), this);
      if (cause > this.settled && cause <= this.#appended) {
        this.#commitTogetherFrom(cause);
      }
    }
    this.#view.endEvictions();
  }

  whenApplied(onDone: () => void): void {
    if (this.proposed <= this.settled) {
      onDone();
    } else {
      this.#awaitingApply.add(this.proposed, onDone);
      this.expedite();
    }
  }

  expedite(): void {
    if (!this.#isAwaited && this.#changes.length > 0) {
      this.#isAwaited = true;
      this.#log.wantAppend();
    }
  }

  /**
   * Appends the collected changes to the log. With `mayWait`, changes that no reply waits for are
   * kept for a later entry; the result is then true, and the caller must call again.
   */
  appendChanges(mayWait = false): boolean {
    if (this.#changes.length === 0) {
      return false;
    }
    if (mayWait && !this.#isAwaited) {
      return true;
    }
    const bytes = this.#changes.take();
    this.#isAwaited = false;
    this.#append(bytes, this.#view.endChanges(bytes) ? bytes : null, undefined);
    return false;
  }

  /** Applies the proposals up to this log index, and then lets the stream act on them. */
  committed(index: number): void {
    let count = 0;
    while (count < this.#proposals.length && (this.#proposals[count]?.index ?? 0) <= index) {
      count++;
    }
    const done = this.#proposals.splice(0, count);
    for (const { size, content, onCommitted } of done) {
      this.waitingBytes -= size;
      if (content !== null) {
        const removed = this.#apply(content);
        this.#view.applied();
        onCommitted?.(removed);
      }
    }
    this.settled = done.at(-1)?.ticket ?? this.settled;
    for (const { content } of done) {
      if (content !== null && !(content instanceof Uint8Array)) {
        this.#target.follow(content);
      }
    }
    this.#target.onSettled();
    for (const { onDone } of this.#waiting.takeUpTo(this.settled)) {
      onDone();
    }
    for (const onDone of this.#awaitingApply.takeUpTo(this.settled)) {
      onDone();
    }
  }

  /**
   * This server no longer leads the stream. Uncommitted entries may be lost, so their replies are
   * returned instead of sent.
   */
  abandon(): AbandonedWork {
    const unlogged = this.#changes.bytes.slice();
    const entries: ProposedEntry[] = this.#proposals;
    if (unlogged.length > 0) {
      entries.push({
        index: Number.POSITIVE_INFINITY,
        size: unlogged.length,
        ticket: this.#last,
        content: unlogged,
      });
    }
    const ofConsumers = this.#waiting;
    const awaiting = this.#awaitingApply.takeAll();
    this.#proposals = [];
    this.waitingBytes = 0;
    this.#waiting = new TicketQueue();
    this.#changes.clear();
    this.#isAwaited = false;
    this.#view.clear();
    this.proposed = this.settled;
    this.#last = this.settled;
    this.#appended = this.settled;
    this.consumers.forget();
    const ofStream = this.#target.onAbandoned();
    for (const onDone of awaiting) {
      onDone();
    }
    return { entries, ofStream, ofConsumers };
  }

  /** Records the changes that consumers made in this turn. */
  flush(): void {
    this.consumers.flush();
  }

  /**
   * Counters and schedules read messages in flight, which is quick only for a message with its own
   * entry.
   */
  get #mayShare(): boolean {
    const { allowCounter, allowSchedules } = this.#target.stored.config;
    return !allowCounter && !allowSchedules;
  }

  #addChange(change: FrequentChange): void {
    this.#beforeChange(change);
    this.#changes.add(change);
    this.#view.addChange(change);
    this.proposed = ++this.#last;
    if (change.kind === "append") {
      this.expedite();
    }
  }

  #addLedger(consumer: string, ledger: Uint8Array): void {
    this.#beforeChange(ledger);
    this.#changes.addLedger(consumer, ledger);
    this.#last++;
  }

  #beforeChange(change: FrequentChange | Uint8Array): void {
    if (this.#changes.isFullFor(change)) {
      this.appendChanges();
    }
    if (this.#changes.length === 0) {
      this.#log.wantAppend();
    }
  }

  #appendAlone(bytes: Uint8Array, entry: StreamEntry | null, onCommitted?: OnCommitted): void {
    this.appendChanges();
    this.#last++;
    this.#append(bytes, entry, onCommitted);
  }

  #append(
    bytes: Uint8Array,
    content: Proposal["content"],
    onCommitted: OnCommitted | undefined,
  ): void {
    const size = bytes.length;
    const index = this.#log.append(bytes);
    this.waitingBytes += size;
    this.#appended = this.#last;
    this.#proposals.push({ index, size, ticket: this.#last, content, onCommitted });
  }

  /** Makes the entry that contains this ticket commit in one step with all later changes. */
  #commitTogetherFrom(ticket: number): void {
    this.appendChanges();
    const proposals = this.#proposals;
    const first = proposals[proposals.findLastIndex((one) => one.ticket < ticket) + 1];
    const last = proposals.at(-1);
    if (first !== undefined && last !== undefined) {
      this.#log.commitTogether(first.index, last.index);
    }
  }

  #apply(content: StreamEntry | Uint8Array): Removed {
    if (!(content instanceof Uint8Array)) {
      return this.#target.apply(content);
    }
    const reader = this.#reader.open(content);
    for (let change = reader.nextOfStream(); change !== null; change = reader.nextOfStream()) {
      this.#target.apply(change);
    }
    return 0;
  }

  /**
   * Returns 0 if it is unknown. Other replicas may have older messages that this one has lost,
   * which a purge would also remove.
   */
  #firstSequence(): number {
    try {
      return this.#target.store.lost === null ? this.#view.firstSequence : 0;
    } catch (failure) {
      unavailableOrRethrow(failure);
      return 0;
    }
  }

  #whenCommitted(onDone: () => void, onLate?: () => void): void {
    if (this.#last <= this.settled) {
      onDone();
    } else {
      this.#waiting.add(this.#last, { onDone, onLate });
      this.expedite();
    }
  }
}

/**
 * Collects the messages that a stream's limits push out, one by one, and expresses them as few
 * changes.
 */
class EvictionEntries {
  readonly #sequences: number[] = [];
  /** Purges of one subject each. They cover evictions that are not in `#sequences`. */
  readonly #purges: { readonly filter: string; below: number }[] = [];
  /** The subject of the last `#streak` evictions. */
  #subject: TextBytes | null = null;
  #version = 0;
  #streak = 0;
  readonly #removal: RemoveEntry = {
    kind: "remove",
    sequence: 0,
    erases: false,
    isAcknowledged: false,
  };

  get isEmpty(): boolean {
    return this.#sequences.length === 0 && this.#purges.length === 0;
  }

  /**
   * The message must be the oldest remaining one of its subject. `subject` is null if it is not
   * known.
   */
  add(sequence: number, subject: TextBytes | null): void {
    const isSame =
      subject !== null && subject === this.#subject && subject.version === this.#version;
    this.#subject = subject;
    this.#version = subject?.version ?? 0;
    this.#streak = isSame ? this.#streak + 1 : 1;
    const purge = this.#streak > minPurgedMessages ? this.#purges.at(-1) : undefined;
    if (purge !== undefined) {
      purge.below = sequence + 1;
    } else if (subject === null || this.#streak < minPurgedMessages) {
      this.#sequences.push(sequence);
    } else if (hasWildcardBytes(subject)) {
      // A client may publish to a subject with a literal "*", which a purge would take for a
      // pattern.
      this.#sequences.push(sequence);
      this.#streak = 0;
    } else {
      this.#sequences.length -= minPurgedMessages - 1;
      this.#purges.push({ filter: subject.text, below: sequence + 1 });
    }
  }

  /**
   * No message remains below `firstSequence` after these evictions. An entry is valid only during
   * its call of `propose`.
   */
  take(firstSequence: number, committer: Pick<Committer, "propose">): void {
    const sequences = this.#sequences;
    const purges = this.#purges;
    this.#subject = null;
    let headCount = 0;
    let headEnd = 0;
    for (const sequence of sequences) {
      if (sequence < firstSequence) {
        headCount++;
        headEnd = Math.max(headEnd, sequence + 1);
      }
    }
    for (const sequence of sequences) {
      if (sequence >= firstSequence || headCount === 1) {
        this.#removal.sequence = sequence;
        committer.propose(this.#removal);
      }
    }
    for (const { filter, below } of purges) {
      committer.propose({ kind: "purge", filter, below, isFew: true, isEviction: true });
    }
    if (headCount > 1) {
      committer.propose({
        kind: "purge",
        filter: "",
        below: headEnd,
        isFew: true,
        isEviction: true,
      });
    }
    clearList(sequences);
    clearList(purges);
  }
}
