// A stream as it will be behind what was proposed and is not committed yet: what the rules see of a replicated one.

import { matches } from "../../subjects/overlap.ts";
import { hasWildcard } from "../../subjects/subject.ts";
import { type CostKind, messageCost, runCost } from "../store/message-cost.ts";
import type { StagedView } from "../stream/batch/batch-view.ts";
import type { DraftRun } from "../stream/publish/draft-run.ts";
import { MessageDraft } from "../stream/publish/message-draft.ts";
import type { StreamEntry } from "../stream/stream-entry.ts";
import type { StreamView } from "../stream/stream-view.ts";

interface ProposedSubject {
  last: number;
  messages: number;
}

interface Purge {
  readonly filter: string;
  readonly below: number;
}

export class ProposedView implements StagedView {
  lastSequence: number;
  lastMessageId: string;
  /** Of the proposed ones alone. */
  proposedMessages = 0;
  bytesInLine = 0;
  readonly #stored: StreamView;
  readonly #costKind: CostKind;
  readonly #drafts: Map<number, MessageDraft> = new Map();
  readonly #subjects: Map<string, ProposedSubject> = new Map();
  readonly #ids: Map<string, number> = new Map();
  readonly #purges: Purge[] = [];
  /** Messages of these are not in `#drafts` yet. */
  readonly #runs: DraftRun[] = [];
  #runMessages = 0;

  constructor(stored: StreamView, costKind: CostKind) {
    this.#stored = stored;
    this.#costKind = costKind;
    this.lastSequence = stored.lastSequence;
    this.lastMessageId = stored.lastMessageId;
  }

  add(entry: StreamEntry): void {
    switch (entry.kind) {
      case "append":
        this.#add(entry);
        break;
      case "batch":
        for (const draft of entry.drafts) {
          this.#add(draft);
        }
        break;
      case "run":
        this.#addRun(entry);
        break;
      case "skip":
        this.lastSequence = Math.max(this.lastSequence, entry.next - 1);
        break;
      case "purge":
        this.lastSequence = Math.max(this.lastSequence, entry.below - 1);
        this.#purge(entry);
        break;
      default:
    }
  }

  stagedAt(sequence: number): MessageDraft | null {
    this.#spread();
    return this.#drafts.get(sequence) ?? null;
  }

  sequenceOfMessageId(id: string): number {
    return this.#ids.get(id) ?? this.#stored.sequenceOfMessageId(id);
  }

  lastSequenceOf(subject: string): number {
    const stored = this.#stored.lastSequenceOf(subject);
    let last = this.#isPurged(subject, stored) ? 0 : stored;
    if (!hasWildcard(subject)) {
      return this.#subjects.get(subject)?.last ?? last;
    }
    for (const [proposed, found] of this.#subjects) {
      if (found.last > last && matches(subject, proposed)) {
        last = found.last;
      }
    }
    return last;
  }

  messagesOf(subject: string): number {
    const isGone = this.#isPurged(subject, this.#stored.lastSequenceOf(subject));
    const stored = isGone ? 0 : this.#stored.messagesOf(subject);
    return stored + (this.#subjects.get(subject)?.messages ?? 0);
  }

  oldestCostOf(subject: string): number {
    return this.#stored.oldestCostOf(subject);
  }

  get messages(): number {
    const isGone = this.#isPurged("", this.#stored.lastSequence);
    return (isGone ? 0 : this.#stored.messages) + this.#drafts.size + this.#runMessages;
  }

  get bytes(): number {
    const isGone = this.#isPurged("", this.#stored.lastSequence);
    return (isGone ? 0 : this.#stored.bytes) + this.bytesInLine;
  }

  /** Most of the time only how many there are counts. */
  #addRun(run: DraftRun): void {
    const { total } = run;
    this.proposedMessages += total;
    while (run.next()) {
      this.bytesInLine += runCost(this.#costKind, run);
      this.#count(run.subject, run.lastSequence, run.count);
      this.lastSequence = run.lastSequence;
    }
    this.lastMessageId = run.lastMessageId;
    run.rewind();
    this.#runs.push(run);
    this.#runMessages += total;
  }

  /** Each message by itself. */
  #spread(): void {
    for (const run of this.#runs.splice(0)) {
      while (run.next()) {
        for (let index = 0; index < run.count; index++) {
          const message = run.select(index);
          const draft = new MessageDraft();
          draft.sequence = message.sequence;
          draft.timeMicros = message.timeMicros;
          draft.subject = run.subject;
          const { bodyBytes, bodyStart, bodyLength } = message;
          draft.setBody(bodyBytes.subarray(bodyStart, bodyStart + bodyLength));
          this.#drafts.set(draft.sequence, draft);
        }
      }
      run.rewind();
    }
    this.#runMessages = 0;
  }

  #count(subject: string, last: number, messages: number): void {
    const found = this.#subjects.get(subject);
    if (found === undefined) {
      this.#subjects.set(subject, { last, messages });
    } else {
      found.last = last;
      found.messages += messages;
    }
  }

  #add(draft: MessageDraft): void {
    const { subject, sequence, messageId, rollup } = draft;
    this.proposedMessages++;
    this.lastSequence = sequence;
    this.lastMessageId = messageId;
    if (messageId !== "") {
      this.#ids.set(messageId, sequence);
    }
    if (rollup !== "") {
      this.#purge({ filter: rollup === "sub" ? subject : "", below: sequence });
    }
    if (draft.isUnwanted) {
      return;
    }
    this.#drafts.set(sequence, draft);
    this.bytesInLine += this.#costOf(draft);
    this.#count(subject, sequence, 1);
  }

  #costOf({ subject, headerLength, bodyLength }: MessageDraft): number {
    return messageCost(this.#costKind, subject.length, headerLength, bodyLength);
  }

  #purge(purge: Purge): void {
    this.#spread();
    this.#purges.push(purge);
    for (const [sequence, draft] of this.#drafts) {
      const { subject } = draft;
      if (sequence < purge.below && covers(purge.filter, subject)) {
        this.#drafts.delete(sequence);
        this.bytesInLine -= this.#costOf(draft);
        const found = this.#subjects.get(subject);
        if (found !== undefined && --found.messages === 0) {
          this.#subjects.delete(subject);
        }
      }
    }
  }

  /** Whether all stored messages on the subject, of which this is the last one, will be gone. */
  #isPurged(subject: string, last: number): boolean {
    return this.#purges.some(({ filter, below }) => below > last && covers(filter, subject));
  }
}

/** "" is all. */
function covers(filter: string, subject: string): boolean {
  return filter === "" || filter === subject || (subject !== "" && matches(filter, subject));
}
