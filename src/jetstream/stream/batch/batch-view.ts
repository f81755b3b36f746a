// Provides a view of a stream that includes the uncommitted messages of a batch. The admission
// rules use it while the batch is validated message by message.

import { matches } from "../../../subjects/overlap.ts";
import { hasWildcard } from "../../../subjects/subject.ts";
import type { CostKind } from "../../store/message-cost.ts";
import type { IdHash } from "../publish/id-hash.ts";
import type { MessageDraft } from "../publish/message-draft.ts";
import { isStagedView, type StagedView } from "../publish/staged-view.ts";
import type { StreamView } from "../stream-view.ts";

interface SubjectInBatch {
  last: number;
  messages: number;
}

export class BatchView implements StagedView {
  readonly #stored: StreamView;
  readonly #costKind: CostKind;
  readonly #before: number;
  readonly #drafts: MessageDraft[] = [];
  readonly #subjects: Map<string, SubjectInBatch> = new Map();
  readonly #messageIds: Set<string> = new Set();
  #bytes = 0;
  #wantedBytes = 0;

  constructor(stored: StreamView, costKind: CostKind) {
    this.#stored = stored;
    this.#costKind = costKind;
    this.#before = stored.lastSequence;
  }

  get drafts(): readonly MessageDraft[] {
    return this.#drafts;
  }

  /** Appends an admitted message to the view. */
  add(draft: MessageDraft): void {
    this.#drafts.push(draft);
    const cost = draft.cost(this.#costKind);
    this.#bytes += cost;
    this.#wantedBytes += draft.isUnwanted ? 0 : cost;
    if (draft.hasId) {
      this.#messageIds.add(draft.id.text);
    }
    const found = this.#subjects.get(draft.subject);
    if (found === undefined) {
      this.#subjects.set(draft.subject, { last: this.lastSequence, messages: 1 });
    } else {
      found.last = this.lastSequence;
      found.messages++;
    }
  }

  hasSubject(subject: string): boolean {
    return this.#subjects.has(subject);
  }

  hasMessageId(id: string): boolean {
    return this.#messageIds.has(id);
  }

  stagedAt(sequence: number): MessageDraft | null {
    const stored = this.#stored;
    const before = isStagedView(stored) ? stored.stagedAt(sequence) : null;
    return this.#drafts[sequence - this.#before - 1] ?? before;
  }

  get lastSequence(): number {
    return this.#before + this.#drafts.length;
  }

  get lastMessageId(): string {
    return this.#drafts.at(-1)?.id.text ?? this.#stored.lastMessageId;
  }

  sequenceOfId(id: IdHash): number {
    return this.#stored.sequenceOfId(id);
  }

  lastSequenceOf(subject: string): number {
    if (!hasWildcard(subject)) {
      return this.#subjects.get(subject)?.last ?? this.#stored.lastSequenceOf(subject);
    }
    let last = this.#stored.lastSequenceOf(subject);
    for (const [staged, found] of this.#subjects) {
      if (found.last > last && matches(subject, staged)) {
        last = found.last;
      }
    }
    return last;
  }

  messagesOf(subject: string): number {
    return this.#stored.messagesOf(subject) + (this.#subjects.get(subject)?.messages ?? 0);
  }

  oldestCostOf(subject: string): number {
    return this.#stored.oldestCostOf(subject);
  }

  get messages(): number {
    return this.#stored.messages + this.#drafts.length;
  }

  get bytes(): number {
    return this.#stored.bytes + this.#bytes;
  }

  get bytesInFlight(): number {
    return this.#stored.bytesInFlight + this.#wantedBytes;
  }

  get addedBytesInFlight(): number {
    return this.#stored.addedBytesInFlight + this.#wantedBytes;
  }
}
