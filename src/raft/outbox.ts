// Defines the actions of a Raft node, and queues its outgoing messages, each with the change that
// must be durable before it is sent.

import { clearList } from "../base/lists.ts";
import { Spares } from "../base/spares.ts";
import type { Entry, SnapshotPoint } from "./entry.ts";
import type { Changes, MemberStore } from "./member-store.ts";
import { type MemberId, noMember } from "./members.ts";
import type { EntryPosition, Message } from "./message.ts";
import type { PartialCopy } from "./partial-copy.ts";
import { noMessage, recycleMessage, spareResponses } from "./spare-messages.ts";

/** Send the message once all changes up to `after` are durable; 0 means immediately. */
export class Send {
  readonly kind = "send" as const;
  to: MemberId = noMember;
  message: Message = noMessage;
  after = 0;

  /** May be called once, after the message has been encoded. */
  recycle(): void {
    recycleMessage(this.message);
    this.message = noMessage;
    spareSends.give(this);
  }
}

const spareSends: Spares<Send> = new Spares(() => new Send());

/**
 * The actions that a Raft node asks its caller to perform, in order. They are the node's only
 * output.
 */
export type Action =
  /** Write and sync these changes, then call `stored`. */
  | { readonly kind: "store"; readonly changes: Changes }
  | Send
  /**
   * The node is no longer the leader. Its uncommitted proposals of this term may or may not be
   * committed later.
   */
  | { readonly kind: "stopLeading"; readonly term: number }
  /**
   * Apply all of these entries in order. They are committed and, except with write caching, locally
   * durable.
   */
  | { readonly kind: "apply"; readonly entries: readonly Entry[] }
  /**
   * The node is the leader and has applied all entries of earlier terms, so it can serve reads and
   * accept proposals.
   */
  | { readonly kind: "lead"; readonly term: number }
  /** The reads with these tickets may be served from the applied state. */
  | { readonly kind: "read"; readonly tickets: readonly number[] }
  /**
   * Fetch a snapshot at this point or a later one, because the log no longer has the missing
   * entries. Then call `snapshotInstalled`.
   */
  | {
      readonly kind: "fetchSnapshot";
      readonly from: MemberId;
      readonly snapshotPoint: SnapshotPoint;
    }
  /** An invariant was violated or storage failed. The node no longer takes part in the group. */
  | { readonly kind: "halt"; readonly reason: string };

export class Outbox {
  readonly #store: MemberStore;
  readonly #actions: Action[] = [];
  readonly #copy: PartialCopy;
  /** A snapshot request that waits until the copy is allowed. */
  #fetch: Action | null = null;

  constructor(store: MemberStore, copy: PartialCopy) {
    this.#copy = copy;
    this.#store = store;
  }

  /** Queues a message that, by default, does not have to wait for storage. */
  send(to: MemberId, message: Message, after = 0): void {
    const action = spareSends.take();
    action.to = to;
    action.message = message;
    action.after = after;
    this.#actions.push(action);
  }

  /** Queues a message that is sent once all changes made so far are durable. */
  sendStored(to: MemberId, message: Message): void {
    this.send(to, message, this.#store.wantedChange);
  }

  /** Queues a response to a leader's append or snapshot request. */
  answer(to: MemberId, isAccepted: boolean, index: number, round = 0, hint?: EntryPosition): void {
    const message = spareResponses.take();
    message.term = this.#store.state.term;
    message.isAccepted = isAccepted;
    message.index = index;
    message.hintIndex = hint?.index ?? 0;
    message.hintTerm = hint?.term ?? 0;
    message.committed = this.#store.committed;
    message.round = round;
    this.send(to, message, this.#store.isCaching ? 0 : this.#store.wantedChange);
  }

  requestSnapshot(from: MemberId, snapshotPoint: SnapshotPoint): void {
    this.#copy.begin();
    this.#fetch = { kind: "fetchSnapshot", from, snapshotPoint };
    this.#releaseFetch();
  }

  #releaseFetch(): void {
    if (this.#fetch !== null && this.#copy.isAllowed) {
      this.#actions.push(this.#fetch);
      this.#fetch = null;
    }
  }

  /** Moves the queued actions to the end of `actions`. */
  moveTo(actions: Action[]): void {
    this.#releaseFetch();
    for (const action of this.#actions) {
      actions.push(action);
    }
    this.clear();
  }

  clear(): void {
    clearList(this.#actions);
  }
}
