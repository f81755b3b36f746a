// Keeps the acknowledged messages of a work queue or interest stream while an account is backed up,
// so that a job that moves between two streams is in the backup of at least one. A pause exists
// only in the leader's memory. If it ends early, its client learns of that and starts again.

import { SequenceSet } from "../../base/sequence-set.ts";
import { TextBytes } from "../../base/text-bytes.ts";
import { Timer } from "../../base/timer.ts";
import type { Timers } from "../../ports/timers.ts";
import type { MessageStore } from "../store/message-store.ts";
import { MessageView } from "../store/message-view.ts";
import { attemptRead } from "../store/unreadable.ts";
import type { StreamConfig } from "./config/stream-config.ts";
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
  /** Removes a kept message, unless a consumer needs it by now. */
  readonly remove: (sequence: number) => void;
}

export class RetentionPauses {
  readonly #deps: RetentionPausesDeps;
  /** By id, a test for whether the client still wants the pause. */
  readonly #pauses: Map<string, () => boolean> = new Map();
  readonly #timer = new Timer();
  #kept: SequenceSet = new SequenceSet();
  #cancellations = 0;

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
      for (const [other, isStillWanted] of this.#pauses) {
        if (leftMillis <= 0 || !isStillWanted()) {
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

  /** For a stream that stops. Its next start finds the kept messages in the consumers' state. */
  cancel(): void {
    this.#cancellations++;
    this.#pauses.clear();
    this.#timer.stop();
    this.#kept.clear();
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
      (ofSubject > 0 && ofSubject + Math.min(count, ofSubject) > maxMessagesPerSubject)
    );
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
    const kept = this.#kept;
    const cancellations = this.#cancellations;
    let next = kept.nextPresent(0);
    if (next < 0) {
      return;
    }
    this.#kept = new SequenceSet();
    this.#deps.changes.add(() => {
      for (let left = maxRemovalsPerStep; left > 0; left--) {
        if (next < 0 || cancellations !== this.#cancellations) {
          return false;
        }
        this.#deps.remove(next);
        next = kept.nextPresent(next + 1);
      }
      return next >= 0;
    });
  }
}
