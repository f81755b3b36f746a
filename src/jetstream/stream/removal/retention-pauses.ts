// Keeps the acknowledged messages of a work queue or interest stream while an account is backed up,
// so that a job that moves between two streams is in the backup of at least one. A pause exists
// only in the leader's memory. If it ends early, its client learns of that and starts again.

import { SequenceSet } from "../../../base/sequence-set.ts";
import { TextBytes } from "../../../base/text-bytes.ts";
import { Timer } from "../../../base/timer.ts";
import type { Timers } from "../../../ports/timers.ts";
import type { MessageStore } from "../../store/message-store.ts";
import { MessageView } from "../../store/message-view.ts";
import { attemptRead } from "../../store/unreadable.ts";
import type { StreamConfig } from "../config/stream-config.ts";
import type { MessageDraft } from "../publish/message-draft.ts";
import type { StreamView } from "../stream-view.ts";
import { type GradualChanges, maxRemovalsPerStep } from "./gradual-changes.ts";

/** Kept messages count towards the stream's limits, so overlapping pauses share this time. */
const maxPauseMillis = 30_000;
const checkMillis = 100;
/** The most backups that can pause one stream at a time. */
const maxPauses = 16;

export interface RetentionPausesDeps {
  readonly store: MessageStore;
  readonly stored: { readonly config: StreamConfig };
  readonly changes: GradualChanges;
  readonly timers: Timers;
  readonly budget: { room(): number };
  /** Includes the entries in flight. */
  readonly view: () => StreamView;
  /** Removes a kept message, unless a consumer needs it by now. */
  readonly remove: (sequence: number) => void;
}

export class RetentionPauses {
  readonly #deps: RetentionPausesDeps;
  /** By id, a test for whether the client still wants the pause. */
  readonly #pauses: Map<string, () => boolean> = new Map();
  readonly #timer = new Timer();
  readonly #kept: SequenceSet = new SequenceSet();
  /** The messages of ended pauses that have yet to be removed. */
  readonly #released: SequenceSet = new SequenceSet();

  constructor(deps: RetentionPausesDeps) {
    this.#deps = deps;
  }

  begin(id: string, isWanted: () => boolean): void {
    if (this.#deps.stored.config.retention === "limits" || this.#pauses.size >= maxPauses) {
      return;
    }
    this.#pauses.set(id, isWanted);
    let leftMillis = maxPauseMillis;
    this.#timer.repeat(this.#deps.timers, checkMillis, () => {
      leftMillis -= checkMillis;
      const isOver = leftMillis <= 0 || this.#crowdsAccount(this.#kept.size);
      for (const [other, isStillWanted] of this.#pauses) {
        if (isOver || !isStillWanted()) {
          this.end(other);
        }
      }
    });
  }

  /** Returns false if the pause has ended earlier. */
  end(id: string): boolean {
    const hasLasted = this.#pauses.delete(id);
    if (hasLasted && this.#pauses.size === 0) {
      this.#resume();
    }
    return hasLasted;
  }

  /** Returns true if the message, which no consumer needs any more, must stay for now. */
  keeps(sequence: number): boolean {
    if (this.#pauses.size === 0) {
      return false;
    }
    if (this.#endangersOthers(sequence)) {
      this.#pauses.clear();
      this.#resume();
      return false;
    }
    this.#kept.add(sequence);
    return true;
  }

  /** Whether finished messages still take space because of a pause. */
  get hasKept(): boolean {
    return this.#kept.size + this.#released.size > 0;
  }

  /**
   * Call this before the drafts are admitted. If they would exceed a limit, the pauses end, and
   * finished messages are removed at once until the drafts fit.
   */
  makeSpaceFor(drafts: readonly MessageDraft[]): void {
    const fits = this.#testFor(drafts);
    if (attemptRead(fits) === true) {
      return;
    }
    this.#pauses.clear();
    this.#resume();
    while (this.#removeReleased() && attemptRead(fits) !== true) {
      // Each step removes more.
    }
  }

  #testFor(drafts: readonly MessageDraft[]): () => boolean {
    const { stored, budget } = this.#deps;
    const { storage, maxMessages, maxBytes, maxMessagesPerSubject, subjectTransform } =
      stored.config;
    const count = drafts.reduce((sum, draft) => sum + draft.total, 0);
    const bytes = drafts.reduce((sum, draft) => sum + draft.cost(storage), 0);
    const subjects = maxMessagesPerSubject > 0 ? [...countsBySubject(drafts)] : [];
    return () => {
      const view = this.#deps.view();
      // A transform may give all messages the same subject.
      const isCrowded = ([subject, added]: [string, number]): boolean =>
        (subjectTransform === null ? view.messagesOf(subject) + added : view.messages + count) >
        maxMessagesPerSubject;
      return !(
        (maxMessages > 0 && view.messages + count > maxMessages) ||
        (maxBytes > 0 && view.bytes + bytes > maxBytes) ||
        view.bytesInFlight + bytes > budget.room() ||
        subjects.some(isCrowded)
      );
    };
  }

  /** For a stream that stops. Its next start finds the kept messages in the consumers' state. */
  cancel(): void {
    this.#pauses.clear();
    this.#timer.stop();
    this.#kept.clear();
    this.#released.clear();
  }

  /**
   * Whether the kept messages, with this one, have used half of the space before a limit discards
   * unfinished messages or rejects new ones.
   */
  #endangersOthers(sequence: number): boolean {
    const { maxMessages, maxBytes, maxMessagesPerSubject } = this.#deps.stored.config;
    const { messages, bytes } = this.#deps.store.state;
    const count = this.#kept.size + 1;
    const ofSubject = maxMessagesPerSubject > 0 ? this.#messagesOnSubjectOf(sequence) : 0;
    return (
      (maxMessages > 0 && messages + count > maxMessages) ||
      (maxBytes > 0 && bytes + (count * bytes) / Math.max(1, messages) > maxBytes) ||
      (ofSubject > 0 && ofSubject + Math.min(count, ofSubject) > maxMessagesPerSubject) ||
      this.#crowdsAccount(count)
    );
  }

  /** Like `#endangersOthers`, for the storage that the stream shares with others. */
  #crowdsAccount(count: number): boolean {
    const { store, budget } = this.#deps;
    const { messages, bytes } = store.state;
    return count > 0 && (count * bytes) / Math.max(1, messages) > budget.room();
  }

  /** If the message cannot be read now, all messages may have its subject. */
  #messagesOnSubjectOf(sequence: number): number {
    const { store } = this.#deps;
    const view = new MessageView();
    if (attemptRead(() => store.describe(sequence, view)) !== true) {
      return store.state.messages;
    }
    const subject = new TextBytes().point(view.bytes, view.subjectStart, view.subjectLength);
    return store.index.messagesOf(subject);
  }

  #resume(): void {
    this.#timer.stop();
    if (this.#kept.size === 0) {
      return;
    }
    this.#kept.eachRun((first, last) => void this.#released.addRange(first, last));
    this.#kept.clear();
    this.#deps.changes.add(() => this.#removeReleased());
  }

  /** Removes one step's worth of messages. Returns whether more remain. */
  #removeReleased(): boolean {
    const released = this.#released;
    for (let left = maxRemovalsPerStep; left > 0 && released.size > 0; left--) {
      const next = released.nextPresent(0);
      released.remove(next);
      this.#deps.remove(next);
    }
    return released.size > 0;
  }
}

function countsBySubject(drafts: readonly MessageDraft[]): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  for (const draft of drafts) {
    for (const group = draft.groups(); group.next();) {
      const { text } = group.subject;
      counts.set(text, (counts.get(text) ?? 0) + group.count);
    }
  }
  return counts;
}
