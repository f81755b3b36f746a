// Shows a replicated stream as it will be after its proposed entries are applied. Admission rules
// and the retention planner see this view, so they decide exactly as they would on a stream that
// applies entries at once.

import { TextBytes } from "../../../base/text-bytes.ts";
import type { CostKind } from "../../store/message-cost.ts";
import { unavailableOrRethrow } from "../../store/unreadable.ts";
import type { CommitTarget } from "../../stream/committer.ts";
import { DuplicateWindow } from "../../stream/publish/duplicate-window.ts";
import { IdHash } from "../../stream/publish/id-hash.ts";
import { MessageDraft } from "../../stream/publish/message-draft.ts";
import type { StagedView } from "../../stream/publish/staged-view.ts";
import { mayRemove, type StreamEntry } from "../../stream/stream-entry.ts";
import type { RetentionView } from "../../stream/stream-view.ts";
import { ChangesReader } from "./changes-reader.ts";
import type { FrequentChange } from "./changes-writer.ts";
import { ProjectedMessages } from "./projected-messages.ts";

/**
 * The projection also lists applied changes. To bound its memory, it is rebuilt once it has more
 * than `maxAppliedChanges` of them and `maxAppliedPerProposed` for each one in flight.
 */
const maxAppliedChanges = 8192;
const maxAppliedPerProposed = 4;

interface ProposedEntry {
  /** One change, or an encoded `changes` entry. */
  readonly content: StreamEntry | Uint8Array;
  readonly changes: number;
  readonly messages: number;
  readonly bytes: number;
}

export class ProposedView implements StagedView, RetentionView {
  /** Messages that are proposed and not applied. */
  proposedMessages = 0;
  #proposedBytes = 0;
  /** Proposed messages and other changes. */
  #proposedChanges = 0;
  /**
   * The part of these three totals that is in `#entries`. The rest is in the entry that is still
   * being collected.
   */
  #listedMessages = 0;
  #listedBytes = 0;
  #listedChanges = 0;
  #lastSequence = 0;
  /** False if no message was proposed since the view was last empty. */
  #hasOwnLastId = false;
  readonly #lastId: TextBytes = new TextBytes();
  readonly #key: TextBytes = new TextBytes();
  readonly #target: CommitTarget;
  readonly #stored: RetentionView;
  readonly #costKind: CostKind;
  readonly #collected: () => Uint8Array;
  readonly #entries: ProposedEntry[] = [];
  /**
   * The IDs of the proposed messages, with their sequence in place of a time. It may also have some
   * that are applied.
   */
  readonly #ids: DuplicateWindow = new DuplicateWindow();
  #lastIdSequence = 0;
  readonly #id: IdHash = new IdHash();
  /**
   * Built on demand: most streams have no limits, and their publishes need only the fields above.
   */
  #projection: ProjectedMessages | null = null;
  /**
   * `#spare` and `#reader` are reused, because a stream with little traffic builds a projection for
   * every publish.
   */
  #spare: ProjectedMessages | null = null;
  #reader: ChangesReader | null = null;
  #appliedSinceBuilt = 0;
  #countsSubjects = false;
  /** Whether a change that may remove messages was proposed since the view was last empty. */
  #hasRemovals = false;
  /** True from an eviction until its entry is added. */
  #isEvicting = false;

  /** `collected` returns the encoded changes that were added since the last `endChanges`. */
  constructor(target: CommitTarget, collected: () => Uint8Array) {
    this.#target = target;
    this.#stored = target.stored;
    this.#costKind = target.config.storage;
    this.#collected = collected;
  }

  /** Adds a change that has its own log entry, and keeps the object. */
  addEntry(entry: StreamEntry): void {
    this.#add(entry);
    this.#projectAdded(entry, true);
    this.#list(entry);
  }

  /** Adds a change that shares a log entry with others. */
  addChange(change: FrequentChange): void {
    this.#add(change);
    this.#projectAdded(change, false);
  }

  /**
   * The changes added since the last entry are now in this one. Returns false if there were none.
   */
  endChanges(entry: Uint8Array): boolean {
    const hasChanges = this.#proposedChanges > this.#listedChanges;
    if (hasChanges) {
      this.#list(entry);
    }
    return hasChanges;
  }

  /** The oldest proposed entry has been applied to the store. */
  applied(): void {
    const oldest = this.#entries.shift();
    if (oldest === undefined) {
      return;
    }
    const { changes, messages, bytes } = oldest;
    this.#proposedChanges -= changes;
    this.#listedChanges -= changes;
    this.proposedMessages -= messages;
    this.#listedMessages -= messages;
    this.#proposedBytes -= bytes;
    this.#listedBytes -= bytes;
    // The newest ID stays, because an empty window releases its arrays.
    this.#ids.forgetBefore(Math.min(this.#stored.lastSequence + 1, this.#lastIdSequence));
    this.#appliedSinceBuilt += changes;
    const max = Math.max(maxAppliedChanges, this.#proposedChanges * maxAppliedPerProposed);
    if (this.isEmpty) {
      this.#onEmptied();
    } else if (this.#appliedSinceBuilt > max) {
      this.#dropProjection();
    }
  }

  /** Forgets all proposed changes. */
  clear(): void {
    while (this.#entries.length > 0) {
      this.applied();
    }
    this.#proposedChanges = 0;
    this.proposedMessages = 0;
    this.#proposedBytes = 0;
    this.#isEvicting = false;
    this.#ids.clear();
    this.#onEmptied();
  }

  /**
   * Takes a message out of the view before its entry is proposed. Returns false if it does not
   * exist. Throws UnreadableError.
   */
  evict(sequence: number, knownSubject: TextBytes | null): boolean {
    this.#beginIfEmpty();
    this.#isEvicting = true;
    const projection = this.#project();
    this.#hasRemovals = true;
    return projection.remove(sequence, knownSubject);
  }

  /** Called after the entries for the evicted messages have been added. */
  endEvictions(): void {
    this.#isEvicting = false;
    if (this.isEmpty) {
      this.#onEmptied();
    }
  }

  /** While this is true, only the methods that add or evict may be used. */
  get isEmpty(): boolean {
    return this.#proposedChanges === 0 && !this.#isEvicting;
  }

  get lastSequence(): number {
    return this.#lastSequence;
  }

  get lastMessageId(): string {
    return this.#hasOwnLastId ? this.#lastId.text : this.#stored.lastMessageId;
  }

  get addedBytesInFlight(): number {
    return this.#proposedBytes;
  }

  get bytesInFlight(): number {
    try {
      return this.#hasRemovals ? this.bytes - this.#stored.bytes : this.#proposedBytes;
    } catch (failure) {
      unavailableOrRethrow(failure);
      // This upper bound ignores the removals.
      return this.#proposedBytes;
    }
  }

  get messages(): number {
    return this.#project().messages;
  }

  get bytes(): number {
    return this.#project().bytes;
  }

  get firstSequence(): number {
    return this.#project().firstSequence || this.lastSequence + 1;
  }

  get proposedSubjects(): Iterable<string> {
    return this.#project().proposedSubjects;
  }

  isPresent(sequence: number): boolean {
    return this.#project().isPresent(sequence);
  }

  stagedAt(sequence: number): MessageDraft | null {
    return this.#project().draftAt(sequence) ?? this.#findMessage(sequence);
  }

  sequenceOfId(id: IdHash): number {
    const found = this.#ids.findHashed(id);
    return found > this.#stored.lastSequence ? found : this.#stored.sequenceOfId(id);
  }

  lastSequenceOf(subject: string): number {
    return this.#project().lastOf(subject, this.#stored.lastSequenceOf(subject));
  }

  messagesOf(subject: string): number {
    return this.#projectWithSubjects().messagesOf(this.#key.set(subject));
  }

  firstAbove(subject: TextBytes, max: number): number {
    const projection = this.#projectWithSubjects();
    return projection.messagesOf(subject) > max ? projection.firstOf(subject) : 0;
  }

  oldestCostOf(subject: string): number {
    const projection = this.#projectWithSubjects();
    const first = projection.firstOf(this.#key.set(subject));
    return first === 0 ? 0 : projection.costOf(first);
  }

  #beginIfEmpty(): void {
    if (this.isEmpty) {
      this.#lastSequence = this.#stored.lastSequence;
      this.#hasOwnLastId = false;
    }
  }

  #onEmptied(): void {
    this.#dropProjection();
    this.#countsSubjects &&= this.#target.stored.config.maxMessagesPerSubject > 0;
    this.#hasRemovals = false;
  }

  #add(entry: StreamEntry): void {
    this.#beginIfEmpty();
    const before = this.proposedMessages;
    this.#hasRemovals ||= mayRemove(entry);
    if (entry.kind === "append") {
      this.#addDraft(entry);
    } else if (entry.kind === "batch") {
      for (const draft of entry.drafts) {
        this.#addDraft(draft);
      }
    } else if (entry.kind === "skip") {
      this.#lastSequence = Math.max(this.#lastSequence, entry.next - 1);
    } else if (entry.kind === "purge" && entry.filter === "") {
      this.#lastSequence = Math.max(this.#lastSequence, entry.below - 1);
    }
    this.#proposedChanges += Math.max(this.proposedMessages - before, 1);
  }

  #addDraft(draft: MessageDraft): void {
    const { total, sequence } = draft;
    this.proposedMessages += total;
    this.#lastSequence = draft.endSequence;
    draft.copyLastId(this.#lastId);
    this.#hasOwnLastId = true;
    this.#proposedBytes += draft.isUnwanted ? 0 : draft.cost(this.#costKind);
    // A stream with sources has no duplicate window by default, and then keeps repeated IDs.
    const keepsIds = draft.hasId && this.#target.stored.config.duplicateWindowNanos > 0n;
    for (let index = 0; keepsIds && index < total; index++) {
      this.#lastIdSequence = sequence + index;
      draft.hashId(index, this.#id);
      this.#ids.addHashed(this.#id, this.#lastIdSequence, this.#lastIdSequence);
    }
  }

  #list(content: ProposedEntry["content"]): void {
    this.#entries.push({
      content,
      changes: this.#proposedChanges - this.#listedChanges,
      messages: this.proposedMessages - this.#listedMessages,
      bytes: this.#proposedBytes - this.#listedBytes,
    });
    this.#listedChanges = this.#proposedChanges;
    this.#listedMessages = this.proposedMessages;
    this.#listedBytes = this.#proposedBytes;
  }

  /**
   * Projecting a removal twice changes nothing, so the entries for evictions are added like any
   * other.
   */
  #projectAdded(entry: StreamEntry, isKept: boolean): void {
    try {
      this.#projection?.add(entry, isKept);
    } catch (failure) {
      unavailableOrRethrow(failure);
      // The entry is only partly projected, so the next query starts again.
      this.#dropProjection();
    }
  }

  /**
   * Adds the proposed changes to the visitor in order. A change is valid only during the call
   * unless `isKept` is set.
   */
  #eachChange(visitor: Pick<ProjectedMessages, "add">): void {
    for (const { content } of this.#entries) {
      if (content instanceof Uint8Array) {
        this.#eachChangeIn(content, visitor);
      } else {
        visitor.add(content, true);
      }
    }
    if (this.#proposedChanges > this.#listedChanges) {
      this.#eachChangeIn(this.#collected(), visitor);
    }
  }

  #eachChangeIn(entry: Uint8Array, visitor: Pick<ProjectedMessages, "add">): void {
    this.#reader ??= new ChangesReader();
    const reader = this.#reader.open(entry);
    for (let change = reader.nextOfStream(); change !== null; change = reader.nextOfStream()) {
      visitor.add(change, false);
    }
  }

  /** Searches the proposed messages that have no draft of their own. */
  #findMessage(sequence: number): MessageDraft | null {
    let found: MessageDraft | null = null;
    if (sequence > this.#stored.lastSequence && this.isPresent(sequence)) {
      const add = (change: StreamEntry): void => {
        if (
          change.kind === "append" &&
          sequence >= change.sequence &&
          sequence <= change.endSequence
        ) {
          found = draftIn(change, sequence);
        }
      };
      this.#eachChange({ add });
    }
    return found;
  }

  #projectWithSubjects(): ProjectedMessages {
    if (!this.#countsSubjects) {
      this.#countsSubjects = true;
      this.#dropProjection();
    }
    return this.#project();
  }

  #project(): ProjectedMessages {
    this.#projection ??= this.#build();
    return this.#projection;
  }

  #build(): ProjectedMessages {
    const projection = this.#spare ?? new ProjectedMessages(this.#target.store, this.#costKind);
    this.#spare = null;
    projection.begin(this.#countsSubjects);
    this.#eachChange(projection);
    this.#appliedSinceBuilt = 0;
    return projection;
  }

  #dropProjection(): void {
    this.#spare ??= this.#projection?.recycle() ?? null;
    this.#projection = null;
    this.#appliedSinceBuilt = 0;
  }
}

/** Copies a message of the run. */
function draftIn(run: MessageDraft, sequence: number): MessageDraft {
  const group = run.groups();
  do {
    group.next();
  } while (sequence > group.lastSequence);
  const message = group.select(sequence - run.sequence - group.first);
  const { headerBytes, headerStart, headerLength, bodyBytes, bodyStart, bodyLength } = message;
  const draft = new MessageDraft();
  draft.sequence = message.sequence;
  draft.timeMicros = message.timeMicros;
  draft.subject = group.subject.text;
  draft.setHeaders(headerBytes.slice(headerStart, headerStart + headerLength));
  draft.setBody(bodyBytes.slice(bodyStart, bodyStart + bodyLength));
  return draft;
}
