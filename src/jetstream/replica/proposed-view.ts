// Shows a replicated stream as it will be after its proposed entries are applied. Admission rules and the retention planner see
// this view, so they decide exactly as they would on a stream that applies entries at once.

import { type CostKind, messageCost, runCost } from "../store/message-cost.ts";
import type { MessageStore } from "../store/message-store.ts";
import { unavailableOrRethrow } from "../store/unreadable.ts";
import type { StagedView } from "../stream/batch/batch-view.ts";
import type { MessageDraft } from "../stream/publish/message-draft.ts";
import type { StreamEntry } from "../stream/stream-entry.ts";
import type { RetentionView } from "../stream/stream-view.ts";
import { ProjectedMessages } from "./projected-messages.ts";

/** The projection is rebuilt when it covers this many applied entries for each one still in flight. That bounds its memory. */
const maxAppliedPerProposed = 4;

interface ProposedEntry {
  readonly entry: StreamEntry;
  readonly messages: number;
  readonly bytes: number;
}

export class ProposedView implements StagedView, RetentionView {
  lastSequence: number;
  lastMessageId: string;
  /** Messages that are proposed and not applied. */
  proposedMessages = 0;
  #proposedBytes = 0;
  readonly #store: MessageStore;
  readonly #stored: RetentionView;
  readonly #costKind: CostKind;
  readonly #entries: ProposedEntry[] = [];
  readonly #ids: Map<string, number> = new Map();
  /** Built on demand: most streams have no limits, and their publishes need only the fields above. */
  #projection: ProjectedMessages | null = null;
  /** How many of `#entries` the projection includes. */
  #projected = 0;
  #appliedSinceBuilt = 0;
  #countsSubjects = false;
  #hasEvicted = false;

  constructor(store: MessageStore, stored: RetentionView, costKind: CostKind) {
    this.#store = store;
    this.#stored = stored;
    this.#costKind = costKind;
    this.lastSequence = stored.lastSequence;
    this.lastMessageId = stored.lastMessageId;
  }

  /** Projecting an entry twice changes nothing, so the entries for evictions are added like any other. */
  add(entry: StreamEntry): void {
    const [messages, bytes] = [this.proposedMessages, this.#proposedBytes];
    if (entry.kind === "run") {
      this.proposedMessages += entry.total;
      while (entry.next()) {
        this.#proposedBytes += runCost(this.#costKind, entry);
        this.lastSequence = entry.lastSequence;
      }
      this.lastMessageId = entry.lastMessageId;
      entry.rewind();
    } else if (entry.kind === "skip") {
      this.lastSequence = Math.max(this.lastSequence, entry.next - 1);
    } else if (entry.kind === "purge" && entry.filter === "") {
      this.lastSequence = Math.max(this.lastSequence, entry.below - 1);
    }
    for (const draft of draftsOf(entry)) {
      this.#addDraft(draft);
    }
    this.#entries.push({
      entry,
      messages: this.proposedMessages - messages,
      bytes: this.#proposedBytes - bytes,
    });
  }

  /** The oldest proposed entry has been applied to the store. */
  applied(): void {
    const oldest = this.#entries.shift();
    if (oldest === undefined) {
      return;
    }
    this.proposedMessages -= oldest.messages;
    this.#proposedBytes -= oldest.bytes;
    for (const { messageId } of this.#ids.size > 0 ? draftsOf(oldest.entry) : noDrafts) {
      this.#ids.delete(messageId);
    }
    const isOutgrown = ++this.#appliedSinceBuilt > this.#entries.length * maxAppliedPerProposed;
    if (--this.#projected < 0 || isOutgrown) {
      this.#dropProjection();
    }
  }

  /**
   * Takes a message out of the view before its entry is proposed. Returns its subject, "" if that was not needed so far,
   * or null if the message does not exist. Throws UnreadableError.
   */
  evict(sequence: number, knownSubject: string | null): string | null {
    const projection = this.#project();
    projection.removedSubject = "";
    this.#hasEvicted = true;
    return projection.remove(sequence, knownSubject) ? projection.removedSubject : null;
  }

  get isEmpty(): boolean {
    return this.#entries.length === 0;
  }

  get bytesInLine(): number {
    try {
      return this.#hasEvicted ? Math.max(this.bytes - this.#stored.bytes, 0) : this.#proposedBytes;
    } catch (failure) {
      unavailableOrRethrow(failure);
      // This upper bound ignores the evictions.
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
    return this.#project().draftAt(sequence) ?? this.#draftFromRun(sequence);
  }

  sequenceOfMessageId(id: string): number {
    return this.#ids.get(id) ?? this.#stored.sequenceOfMessageId(id);
  }

  lastSequenceOf(subject: string): number {
    return this.#project().lastOf(subject, this.#stored.lastSequenceOf(subject));
  }

  messagesOf(subject: string): number {
    return this.#projectWithSubjects().messagesOf(subject);
  }

  firstAbove(subject: string, max: number): number {
    const projection = this.#projectWithSubjects();
    return projection.messagesOf(subject) > max ? projection.firstOf(subject) : 0;
  }

  oldestCostOf(subject: string): number {
    const projection = this.#projectWithSubjects();
    const first = projection.firstOf(subject);
    return first === 0 ? 0 : projection.costOf(first);
  }

  #addDraft(draft: MessageDraft): void {
    const { subject, sequence, messageId, headerLength, bodyLength } = draft;
    this.proposedMessages++;
    this.lastSequence = sequence;
    this.lastMessageId = messageId;
    if (messageId !== "") {
      this.#ids.set(messageId, sequence);
    }
    if (!draft.isUnwanted) {
      this.#proposedBytes += messageCost(this.#costKind, subject.length, headerLength, bodyLength);
    }
  }

  #draftFromRun(sequence: number): MessageDraft | null {
    for (const { entry } of sequence > this.#stored.lastSequence ? this.#entries : []) {
      if (entry.kind === "run" && this.isPresent(sequence)) {
        const draft = entry.draftAt(sequence);
        if (draft !== null) {
          return draft;
        }
      }
    }
    return null;
  }

  #projectWithSubjects(): ProjectedMessages {
    if (!this.#countsSubjects) {
      this.#countsSubjects = true;
      this.#dropProjection();
    }
    return this.#project();
  }

  #project(): ProjectedMessages {
    if (this.#projection !== null && this.#projected === this.#entries.length) {
      return this.#projection;
    }
    const projection =
      this.#projection ?? new ProjectedMessages(this.#store, this.#costKind, this.#countsSubjects);
    try {
      for (const { entry } of this.#entries.slice(this.#projected)) {
        projection.add(entry);
      }
    } catch (failure) {
      // An entry is only partly projected, so the next call starts again.
      this.#dropProjection();
      throw failure;
    }
    this.#projection = projection;
    this.#projected = this.#entries.length;
    return projection;
  }

  #dropProjection(): void {
    this.#projection = null;
    this.#projected = 0;
    this.#appliedSinceBuilt = 0;
  }
}

const noDrafts: readonly MessageDraft[] = [];

function draftsOf(entry: StreamEntry): readonly MessageDraft[] {
  if (entry.kind === "append") {
    return [entry];
  }
  return entry.kind === "batch" ? entry.drafts : noDrafts;
}
