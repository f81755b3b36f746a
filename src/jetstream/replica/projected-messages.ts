// Tracks the messages that a stream will hold once its proposed entries are applied, as a copy-on-write overlay on the store. The
// overlay stays valid while those entries are applied, because the store then only gains messages that the overlay lists as
// proposed and loses messages that it lists as removed. Methods that read from the store throw UnreadableError.

import { matches } from "../../subjects/overlap.ts";
import { hasWildcard } from "../../subjects/subject.ts";
import { type CostKind, messageCost } from "../store/message-cost.ts";
import type { MessageRun, MessageStore, NewMessage } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { SubjectFilter } from "../store/subject-filter.ts";
import type { DraftRun } from "../stream/publish/draft-run.ts";
import type { MessageDraft } from "../stream/publish/message-draft.ts";
import type { StreamEntry } from "../stream/stream-entry.ts";

/** The messages of one subject that a proposed entry touches. */
interface ProjectedSubject {
  /** Stored messages that remain. */
  stored: number;
  /** No stored message of the subject remains below this sequence. */
  storedFrom: number;
  /** Sequences of the proposed messages that remain, ascending. */
  readonly proposed: number[];
}

export class ProjectedMessages {
  /** Whether `messagesOf` and `firstOf` work. Counting needs the subject of every removed message. */
  readonly countsSubjects: boolean;
  /** The subject of the message that `remove` took last, if subjects are counted. */
  removedSubject = "";
  readonly #store: MessageStore;
  readonly #costKind: CostKind;
  readonly #message: MessageView = new MessageView();
  /** Later sequences are proposed messages, even after the store has them. */
  readonly #lastStored: number;
  #storedMessages: number;
  #storedBytes: number;
  /** No message remains below this sequence. */
  #floor: number;
  /** Removed messages above the floor. */
  readonly #removed: Set<number> = new Set();
  // The proposed messages in order of sequence, as columns.
  readonly #sequences: number[] = [];
  readonly #costs: number[] = [];
  readonly #subjectNames: string[] = [];
  #proposedMessages = 0;
  #proposedBytes = 0;
  readonly #drafts: Map<number, MessageDraft> = new Map();
  readonly #subjects: Map<string, ProjectedSubject> = new Map();
  /** How many rows of the columns `#subjects` includes. */
  #indexedRows = 0;

  constructor(store: MessageStore, costKind: CostKind, countsSubjects: boolean) {
    const { messages, bytes, firstSequence, lastSequence } = store.state;
    this.countsSubjects = countsSubjects;
    this.#store = store;
    this.#costKind = costKind;
    this.#lastStored = lastSequence;
    this.#storedMessages = messages;
    this.#storedBytes = bytes;
    this.#floor = firstSequence;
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
      : this.#sequences[this.#rowFrom(sequence)] === sequence;
  }

  /** A proposed message that has its own log entry or is part of an atomic batch. Other messages have no draft. */
  draftAt(sequence: number): MessageDraft | null {
    return this.#isRemoved(sequence) ? null : (this.#drafts.get(sequence) ?? null);
  }

  /** The cost of a message that is present; 0 if it turns out to be damaged. */
  costOf(sequence: number): number {
    if (sequence > this.#lastStored) {
      return this.#costs[this.#rowFrom(sequence)] ?? 0;
    }
    const message = this.#message;
    return this.#store.read(sequence, message)
      ? messageCost(this.#costKind, message.subjectLength, message.headerLength, message.bodyLength)
      : 0;
  }

  /** The subjects that have proposed messages. */
  get proposedSubjects(): Iterable<string> {
    return new Set(this.#subjectNames);
  }

  messagesOf(subject: string): number {
    const { stored, proposed } = this.#subject(subject);
    return stored + proposed.length;
  }

  /** 0 if the subject has no message. */
  firstOf(subject: string): number {
    const found = this.#subject(subject);
    if (found.stored === 0) {
      return found.proposed[0] ?? 0;
    }
    if (!this.isPresent(found.storedFrom)) {
      found.storedFrom = this.#nextStoredOf(subject, found.storedFrom) || found.storedFrom;
    }
    return this.isPresent(found.storedFrom) ? found.storedFrom : 0;
  }

  /** The last remaining message that matches the filter, given the last one in the store; 0 if there is none. */
  lastOf(filter: string, lastInStore: number): number {
    const proposed = this.#lastProposedOf(filter);
    if (proposed > 0) {
      return proposed;
    }
    let last = lastInStore;
    while (last >= this.#floor && this.#removed.has(last)) {
      const isFound = this.#store.previous(new SubjectFilter([filter]), last - 1, this.#message);
      last = isFound ? this.#message.sequence : 0;
    }
    return last < this.#floor ? 0 : last;
  }

  /**
   * Does to the overlay what apply.ts will do to the store. `isKept` means that the entry stays valid after the call. With `replaces`,
   * each message removes the earlier ones on its subject.
   */
  add(entry: StreamEntry, isKept: boolean, replaces: boolean): void {
    switch (entry.kind) {
      case "append":
        this.#addDraft(entry, isKept);
        if (replaces) {
          this.#purge(entry.subject, 0, entry.sequence);
        }
        break;
      case "batch":
        for (const draft of entry.drafts) {
          this.#addDraft(draft, isKept);
        }
        break;
      case "run":
        this.#addRun(entry, replaces);
        break;
      case "logged":
        this.#addMessages(entry, entry.replaces);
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

  /** Returns false if the message is not present or is damaged. `knownSubject` saves decoding its subject into a string. */
  remove(sequence: number, knownSubject: string | null = null): boolean {
    const cost = this.isPresent(sequence) ? this.costOf(sequence) : 0;
    if (cost === 0) {
      return false;
    }
    if (sequence > this.#lastStored) {
      this.#uncountProposed(sequence, cost);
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

  /** Subtracts the stored message that `costOf` has just read from the totals. */
  #uncountStored(cost: number, knownSubject: string | null): void {
    if (this.countsSubjects) {
      this.removedSubject = knownSubject ?? this.#message.subject;
      this.#subject(this.removedSubject).stored--;
    }
    this.#storedMessages--;
    this.#storedBytes -= cost;
  }

  #uncountProposed(sequence: number, cost: number): void {
    const row = this.#rowFrom(sequence);
    this.removedSubject = this.#subjectNames[row] ?? "";
    if (row < this.#indexedRows) {
      const { proposed } = this.#subject(this.removedSubject);
      if (proposed[0] === sequence) {
        proposed.shift();
      } else {
        proposed.splice(proposed.lastIndexOf(sequence), 1);
      }
    }
    this.#proposedMessages--;
    this.#proposedBytes -= cost;
  }

  #addDraft(draft: MessageDraft, isKept: boolean): void {
    const { rollup, subject, sequence, purgesSchedule } = draft;
    if (rollup !== "") {
      this.#purge(rollup === "sub" ? subject : "", 0, sequence);
    }
    if (!draft.isUnwanted) {
      this.#addMessage(draft);
      if (isKept) {
        this.#drafts.set(sequence, draft);
      }
    }
    if (purgesSchedule !== "") {
      this.#purge(purgesSchedule, 0, sequence + 1);
    }
  }

  #addRun(run: DraftRun, replaces: boolean): void {
    run.rewind();
    try {
      while (run.next()) {
        this.#addMessages(run, replaces);
      }
    } finally {
      // The same run is applied later, from its current position.
      run.rewind();
    }
  }

  #addMessages(run: MessageRun, replaces: boolean): void {
    for (let index = 0; index < run.count; index++) {
      this.#addMessage(run.select(index));
    }
    if (replaces) {
      this.#purge(run.subject, 0, run.firstSequence + run.count - 1);
    }
  }

  #addMessage({ sequence, subject, headerLength, bodyLength }: NewMessage): void {
    if (sequence <= this.#lastStored) {
      // The overlay was created while this message's entry was being applied.
      return;
    }
    const cost = messageCost(this.#costKind, subject.length, headerLength, bodyLength);
    this.#sequences.push(sequence);
    this.#costs.push(cost);
    this.#subjectNames.push(subject);
    this.#proposedMessages++;
    this.#proposedBytes += cost;
    if (this.countsSubjects) {
      // The stored count must be taken before this message is applied.
      this.#indexSubjects();
    }
  }

  #purge(filter: string, from: number, below: number): void {
    if (filter === "" || filter === ">") {
      this.#purgeAll(below);
      return;
    }
    const isPattern = hasWildcard(filter);
    const wanted = isPattern ? new SubjectFilter([filter]) : null;
    for (let next = from; ; next++) {
      next = wanted === null ? this.#nextStoredOf(filter, next) : this.#nextStored(wanted, next);
      if (next === 0 || next >= below || !this.remove(next, isPattern ? null : filter)) {
        break;
      }
    }
    const candidates = isPattern
      ? this.#sequences.filter((_, row) => matches(filter, this.#subjectNames[row] ?? ""))
      : [...this.#subject(filter).proposed];
    for (const sequence of candidates) {
      if (sequence >= from && sequence < below) {
        this.remove(sequence);
      }
    }
  }

  #purgeAll(below: number): void {
    if (below > this.#lastStored && this.#floor <= this.#lastStored) {
      this.#storedMessages = 0;
      this.#storedBytes = 0;
      this.#floor = this.#lastStored + 1;
      for (const found of this.#subjects.values()) {
        found.stored = 0;
      }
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
  #nextStored(filter: SubjectFilter, from: number): number {
    const message = this.#message;
    let next = Math.max(from, this.#floor);
    while (next <= this.#lastStored && this.#store.next(filter, next, message)) {
      if (message.sequence <= this.#lastStored && !this.#removed.has(message.sequence)) {
        return message.sequence;
      }
      next = message.sequence + 1;
    }
    return 0;
  }

  /** Like `#nextStored` for one literal subject. Reads only the index where that is enough. */
  #nextStoredOf(subject: string, from: number): number {
    const totals = this.#store.subjectTotals(subject);
    if (totals === null || totals.last < from) {
      return 0;
    }
    const { first } = totals;
    return first >= from && first <= this.#lastStored && !this.#isRemoved(first)
      ? first
      : this.#nextStored(new SubjectFilter([subject]), Math.max(from, first));
  }

  #nextProposed(from: number): number {
    for (let row = this.#rowFrom(from); row < this.#sequences.length; row++) {
      const sequence = this.#sequences[row] ?? 0;
      if (!this.#isRemoved(sequence)) {
        return sequence;
      }
    }
    return 0;
  }

  #lastProposedOf(filter: string): number {
    if (!hasWildcard(filter)) {
      return this.#subject(filter).proposed.at(-1) ?? 0;
    }
    this.#indexSubjects();
    let last = 0;
    for (const [subject, { proposed }] of this.#subjects) {
      const found = proposed.at(-1) ?? 0;
      last = found > last && matches(filter, subject) ? found : last;
    }
    return last;
  }

  /** The first row whose sequence is at least `sequence`. */
  #rowFrom(sequence: number): number {
    const sequences = this.#sequences;
    // Proposed sequences are usually consecutive.
    const guess = sequence - (sequences[0] ?? 0);
    if (guess >= 0 && guess < sequences.length && sequences[guess] === sequence) {
      return guess;
    }
    let low = 0;
    for (let high = sequences.length; low < high; ) {
      const middle = (low + high) >>> 1;
      if ((sequences[middle] ?? 0) < sequence) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }

  #subject(subject: string): ProjectedSubject {
    this.#indexSubjects();
    return this.#subjects.get(subject) ?? this.#touch(subject);
  }

  #indexSubjects(): void {
    for (; this.#indexedRows < this.#sequences.length; this.#indexedRows++) {
      const sequence = this.#sequences[this.#indexedRows] ?? 0;
      const subject = this.#subjectNames[this.#indexedRows] ?? "";
      if (!this.#isRemoved(sequence)) {
        (this.#subjects.get(subject) ?? this.#touch(subject)).proposed.push(sequence);
      }
    }
  }

  #touch(subject: string): ProjectedSubject {
    const isCounted = this.countsSubjects && this.#floor <= this.#lastStored;
    const totals = isCounted ? this.#store.subjectTotals(subject) : null;
    const found = { stored: totals?.messages ?? 0, storedFrom: totals?.first ?? 0, proposed: [] };
    this.#subjects.set(subject, found);
    return found;
  }
}
