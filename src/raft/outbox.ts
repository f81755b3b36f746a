// Queues a member's outgoing Raft messages, each with the change that must be durable before it is sent.

import type { Action } from "./action.ts";
import type { SnapshotPoint } from "./entry.ts";
import type { MemberStore } from "./member-store.ts";
import type { MemberId } from "./members.ts";
import type { Appended, Message, Place } from "./message.ts";

interface Answer {
  readonly isAccepted: boolean;
  readonly index: number;
  readonly hint?: Place;
  readonly round?: number;
}

export class Outbox {
  readonly #store: MemberStore;
  #actions: Action[] = [];

  constructor(store: MemberStore) {
    this.#store = store;
  }

  /** Queues a message that does not have to wait for storage. */
  send(to: MemberId, message: Message): void {
    this.#actions.push({ kind: "send", to, message, after: 0 });
  }

  /** Queues a message that is sent once all changes made so far are durable. */
  sendStored(to: MemberId, message: Message): void {
    this.#actions.push({ kind: "send", to, message, after: this.#store.wantedChange });
  }

  /** Queues a response to a leader's append or snapshot request. */
  answer(to: MemberId, answer: Answer): void {
    const { isAccepted, index, round = 0, hint } = answer;
    const message: Appended = {
      kind: "appended",
      term: this.#store.state.term,
      isAccepted,
      index,
      hintIndex: hint?.index ?? 0,
      hintTerm: hint?.term ?? 0,
      committed: this.#store.committed,
      round,
    };
    this.sendStored(to, message);
  }

  requestSnapshot(from: MemberId, marker: SnapshotPoint): void {
    this.#actions.push({ kind: "copy", from, marker });
  }

  take(): readonly Action[] {
    const actions = this.#actions;
    this.#actions = [];
    return actions;
  }
}
