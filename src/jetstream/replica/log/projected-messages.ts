// Tracks the messages that a stream will contain once its proposed entries are applied, as a
// copy-on-write overlay on the store. The overlay stays valid while those entries are applied,
// because the store then only gains messages that the overlay lists as proposed and loses messages
// that it lists as removed. Methods that read from the store throw UnreadableError.

import { TextBytes } from "../../../base/text-bytes.ts";
import type { MessageContent } from "../../../storage/log/record.ts";
import { matches } from "../../../subjects/overlap.ts";
import { hasWildcard } from "../../../subjects/subject.ts";
import { type CostKind, messageCost } from "../../store/message-cost.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { SubjectFilter } from "../../store/subject-filter.ts";
import type { MessageDraft } from "../../stream/publish/message-draft.ts";
import type { StreamEntry } from "../../stream/stream-entry.ts";
import { none, ProposedRows } from "./proposed-rows.ts";

const noBytes: Uint8Array = new Uint8Array(0);

export class ProjectedMessages {
  /**
   * Whether `messagesOf` and `firstOf` work. Counting needs the subject of every removed message.
   */
  countsSubjects = false;
  readonly #store: MessageStore;
  readonly #costKind: CostKind;
  readonly #message: MessageView = new MessageView();
  /** Later sequences are proposed messages, even after the store has them. */
  #lastStored = 0;
  #storedMessages = 0;
  #storedBytes = 0;
  /** No message remains below this sequence. */
  #floor = 0;
  /** Removed messages above the floor. */
  readonly #removed: Set<number> = new Set();
  readonly #rows: ProposedRows = new ProposedRows(
    (sequence) => this.#isRemoved(sequence),
    (subject) => this.#addSubject(subject),
  );
  /** By subject number: the stored messages that remain, and a sequence below which none does. */
  readonly #storedCounts: number[] = [];
  readonly #storedFrom: number[] = [];
  readonly #key: TextBytes = new TextBytes();
  readonly #removedSubject: TextBytes = new TextBytes();
  #proposedMessages = 0;
  #proposedBytes = 0;
  readonly #drafts: Map<number, MessageDraft> = new Map();

  constructor(store: MessageStore, costKind: CostKind) {
    this.#store = store;
    this.#costKind = costKind;
  }

  /** Starts from the store's present state. The overlay must be new or recycled. */
  begin(countsSubjects: boolean): void {
    const { messages, bytes, firstSequence, lastSequence } = this.#store.state;
    this.countsSubjects = countsSubjects;
    this.#lastStored = lastSequence;
    this.#storedMessages = messages;
    this.#storedBytes = bytes;
    this.#floor = firstSequence;
  }

  /**
   * Empties the overlay for another `begin`. Returns null if it uses too much memory to be kept.
   */
  recycle(): this | null {
    if (!this.#rows.isSmall || this.#drafts.size > 0) {
      return null;
    }
    if (this.#removed.size > 0) {
      this.#removed.clear();
    }
    this.#rows.clear();
    this.#storedCounts.length = 0;
    this.#storedFrom.length = 0;
    this.#proposedMessages = 0;
    this.#proposedBytes = 0;
    this.#message.bytes = noBytes;
    return this;
  }

  get messages(): number {
    return this.#storedMessages + this.#proposedMessages;
  }

  get bytes(): number {
    return this.#storedBytes + this.#proposedBytes;
  }

  /** 0 if no message remains. */
  get firstSequence(): number {
    const floor = this.#floor;
    if (floor <= this.#lastStored && this.isPresent(floor)) {
      return floor;
    }
    const first = this.#nextStored(SubjectFilter.all, floor) || this.#nextProposed(floor);
    this.#floor = Math.max(floor, first);
    return first;
  }

  isPresent(sequence: number): boolean {
    if (this.#isRemoved(sequence)) {
      return false;
    }
    return sequence <= this.#lastStored
      ? this.#store.isPresent(sequence)
      : this.#rows.sequences[this.#rows.rowFrom(sequence)] === sequence;
  }

  /**
   * A proposed message that has its own log entry or is part of an atomic batch. Other messages
   * have no draft.
   */
  draftAt(sequence: number): MessageDraft | null {
    return this.#isRemoved(sequence) ? null : (this.#drafts.get(sequence) ?? null);
  }

  /** The cost of a message that is present; 0 if it turns out to be damaged. */
  costOf(sequence: number): number {
    if (sequence > this.#lastStored) {
      return this.#rows.costs[this.#rows.rowFrom(sequence)] ?? 0;
    }
    const message = this.#message;
    return this.#store.describe(sequence, message)
      ? messageCost(this.#costKind, message.subjectLength, message.headerLength, message.bodyLength)
      : 0;
  }

  /** The subjects that have proposed messages. */
  get proposedSubjects(): Iterable<string> {
    return new Set(this.#rows.sequences.map((_, row) => this.#rows.nameOf(row).text));
  }

  messagesOf(name: TextBytes): number {
    const subject = this.#rows.subjectOf(name);
    return (this.#storedCounts[subject] ?? 0) + this.#rows.countOf(subject);
  }

  /** 0 if the subject has no message. */
  firstOf(name: TextBytes): number {
    const rows = this.#rows;
    const subject = rows.subjectOf(name);
    if (this.#storedCounts[subject] === 0) {
      return rows.countOf(subject) === 0 ? 0 : (rows.sequences[rows.firstRowOf(subject)] ?? 0);
    }
    const from = this.#storedFrom[subject] ?? 0;
    const first = this.isPresent(from) ? from : this.#nextStoredOf(name, from);
    this.#storedFrom[subject] = first || from;
    return first;
  }

  /**
   * The last remaining message that matches the filter, given the last one in the store; 0 if there
   * is none.
   */
  lastOf(filter: string, lastInStore: number): number {
    const proposed = this.#lastProposedOf(filter);
    if (proposed > 0) {
      return proposed;
    }
    let last = lastInStore;
    while (last >= this.#floor && this.#removed.has(last)) {
      const isFound = this.#store.describePrevious(
        new SubjectFilter([filter]),
        last - 1,
        this.#message,
      );
      last = isFound ? this.#message.sequence : 0;
    }
    return last < this.#floor ? 0 : last;
  }

  /**
   * Does to the overlay what apply.ts will do to the store. `isKept` means that the entry stays
   * valid after the call.
   */
  add(entry: StreamEntry, isKept: boolean): void {
    switch (entry.kind) {
      case "append":
        this.#addDraft(entry, isKept);
        break;
      case "batch":
        for (const draft of entry.drafts) {
          this.#addDraft(draft, isKept);
        }
        break;
      case "remove":
        this.remove(entry.sequence);
        break;
      case "purge":
        this.#purge(entry.filter, 0, entry.below);
        break;
      case "clear":
        this.#purge(entry.filter, entry.from, entry.below);
        break;
      default:
    }
  }

  /**
   * Returns false if the message is not present. One that turns out to be damaged is removed too,
   * because the other replicas have it. `knownSubject` saves looking its subject up again.
   */
  remove(sequence: number, knownSubject: TextBytes | null = null): boolean {
    if (!this.isPresent(sequence)) {
      return false;
    }
    const cost = this.costOf(sequence);
    if (sequence > this.#lastStored) {
      this.#rows.removed(this.#rows.rowFrom(sequence));
      this.#proposedMessages--;
      this.#proposedBytes -= cost;
    } else {
      this.#uncountStored(cost, knownSubject);
    }
    if (sequence === this.#floor) {
      this.#floor++;
    } else {
      this.#removed.add(sequence);
    }
    return true;
  }

  /**
   * Subtracts the stored message that `costOf` has just read from the totals. A damaged one has no
   * readable subject, and counts as one of average size.
   */
  #uncountStored(cost: number, knownSubject: TextBytes | null): void {
    if (this.countsSubjects && (cost > 0 || knownSubject !== null)) {
      const { bytes, subjectStart, subjectLength } = this.#message;
      const name = knownSubject ?? this.#removedSubject.copy(bytes, subjectStart, subjectLength);
      const subject = this.#rows.subjectOf(name);
      this.#storedCounts[subject] = (this.#storedCounts[subject] ?? 0) - 1;
    }
    this.#storedBytes -= cost || Math.ceil(this.#storedBytes / Math.max(1, this.#storedMessages));
    this.#storedMessages--;
  }

  #addDraft(draft: MessageDraft, isKept: boolean): void {
    const { rollup, sequence, purgesSchedule } = draft;
    if (draft.isUnwanted) {
      return;
    }
    if (rollup !== "") {
      this.#purge(rollup === "sub" ? draft.subject : "", 0, sequence);
    }
    for (const group = draft.groups(); group.next();) {
      for (let index = 0; index < group.count; index++) {
        this.#addMessage(group.select(index), group.subject);
      }
      if (draft.replaces) {
        this.#purgeSubject(group.subject, 0, group.lastSequence);
      }
    }
    if (isKept && draft.total === 1) {
      this.#drafts.set(sequence, draft);
    }
    if (purgesSchedule !== "") {
      this.#purge(purgesSchedule, 0, sequence + 1);
    }
  }

  #addMessage({ sequence, headerLength, bodyLength }: MessageContent, subject: TextBytes): void {
    if (sequence <= this.#lastStored) {
      // The overlay was created while this message's entry was being applied.
      return;
    }
    const cost = messageCost(this.#costKind, subject.length, headerLength, bodyLength);
    this.#rows.add(sequence, cost, subject);
    this.#proposedMessages++;
    this.#proposedBytes += cost;
    if (this.countsSubjects) {
      // The stored count must be taken before this message is applied.
      this.#rows.link();
    }
  }

  #purge(filter: string, from: number, below: number): void {
    if (filter === "" || filter === ">") {
      this.#purgeAll(below);
    } else if (hasWildcard(filter)) {
      this.#purgeMatching(filter, from, below);
    } else {
      this.#purgeSubject(this.#key.set(filter), from, below);
    }
  }

  #purgeMatching(pattern: string, from: number, below: number): void {
    const filter = new SubjectFilter([pattern]);
    let next = this.#nextStored(filter, from, below - 1);
    while (next > 0 && next < below && this.remove(next)) {
      next = this.#nextStored(filter, next + 1, below - 1);
    }
    const rows = this.#rows;
    for (let row = rows.rowFrom(from); (rows.sequences[row] ?? below) < below; row++) {
      if (matches(pattern, rows.nameOf(row).text)) {
        this.remove(rows.sequences[row] ?? 0);
      }
    }
  }

  #purgeSubject(name: TextBytes, from: number, below: number): void {
    let next = this.#nextStoredOf(name, from);
    while (next > 0 && next < below && this.remove(next, name)) {
      next = this.#nextStoredOf(name, next + 1);
    }
    const rows = this.#rows;
    for (let row = rows.firstRowOf(rows.subjectOf(name)); row !== none; row = rows.nextRow(row)) {
      const sequence = rows.sequences[row] ?? 0;
      if (sequence >= below) {
        break;
      }
      if (sequence >= from) {
        this.remove(sequence);
      }
    }
  }

  #purgeAll(below: number): void {
    if (below > this.#lastStored && this.#floor <= this.#lastStored) {
      this.#storedMessages = 0;
      this.#storedBytes = 0;
      this.#floor = this.#lastStored + 1;
      this.#storedCounts.fill(0);
    }
    let first = this.firstSequence;
    while (first > 0 && first < below && this.remove(first)) {
      first = this.firstSequence;
    }
  }

  #isRemoved(sequence: number): boolean {
    return sequence < this.#floor || (this.#removed.size > 0 && this.#removed.has(sequence));
  }

  /** The next remaining stored message from `from` on; 0 if there is none. */
  #nextStored(filter: SubjectFilter, from: number, upTo: number = this.#lastStored): number {
    const message = this.#message;
    let next = Math.max(from, this.#floor);
    while (next <= this.#lastStored && this.#store.describeNext(filter, next, message, upTo)) {
      if (message.sequence <= this.#lastStored && !this.#removed.has(message.sequence)) {
        return message.sequence;
      }
      next = message.sequence + 1;
    }
    return 0;
  }

  /** Like `#nextStored` for one literal subject. */
  #nextStoredOf(subject: TextBytes, from: number): number {
    let next = Math.max(from, this.#floor) - 1;
    do {
      next = next < this.#lastStored ? this.#store.nextOf(subject, next + 1) : 0;
    } while (next > 0 && this.#isRemoved(next));
    return next <= this.#lastStored ? next : 0;
  }

  #nextProposed(from: number): number {
    const { sequences } = this.#rows;
    for (let row = this.#rows.rowFrom(from); row < sequences.length; row++) {
      const sequence = sequences[row] ?? 0;
      if (!this.#isRemoved(sequence)) {
        return sequence;
      }
    }
    return 0;
  }

  #lastProposedOf(filter: string): number {
    const rows = this.#rows;
    if (!hasWildcard(filter)) {
      return rows.lastSequenceOf(rows.subjectOf(this.#key.set(filter)));
    }
    const isWanted = (sequence: number, row: number): boolean =>
      !this.#isRemoved(sequence) && matches(filter, rows.nameOf(row).text);
    return rows.sequences.findLast(isWanted) ?? 0;
  }

  /** Notes what the store has on a subject, before any of its proposed messages is applied. */
  #addSubject(subject: TextBytes): void {
    const isCounted = this.countsSubjects && this.#floor <= this.#lastStored;
    this.#storedCounts.push(isCounted ? this.#store.index.messagesOf(subject) : 0);
    this.#storedFrom.push(0);
  }
}
