// Keeps what must wait until a replica's changes are durable in the journal: the Raft messages that
// promise those changes, and the buffers of compacted entries.

import { TicketQueue } from "../base/ticket-queue.ts";
import { type Entry, sizeOf } from "../raft/entry.ts";
import type { MemberId } from "../raft/members.ts";
import type { Message } from "../raft/message.ts";
import type { Send } from "../raft/outbox.ts";
import type { ReplicatedState } from "./replicated-state.ts";

/** The part of a replica group that receives what has waited. */
interface Group {
  readonly state: Pick<ReplicatedState, "release">;
  sendNow(to: MemberId, message: Message): void;
}

export class JournalWaits {
  /** The number of the last durable change. */
  storedChange = 0;
  readonly #group: Group;
  #delayed: Send[] = [];
  /**
   * Compacted entries. A journal write or a delayed message may refer to them until the compaction
   * is durable.
   */
  readonly #compacted: TicketQueue<readonly Entry[]> = new TicketQueue();
  #compactedBytes = 0;

  constructor(group: Group) {
    this.#group = group;
  }

  get compactedBytes(): number {
    return this.#compactedBytes;
  }

  /** Sends the message as soon as the change that it depends on is durable. */
  send(action: Send): void {
    if (action.after <= this.storedChange) {
      this.#group.sendNow(action.to, action.message);
      action.recycle();
    } else {
      this.#delayed.push(action);
    }
  }

  /** Keeps compacted entries until the change that compacts them is durable. */
  keep(entries: readonly Entry[], change: number): void {
    this.#compactedBytes += sizeOf(entries);
    this.#compacted.add(change, entries);
  }

  /**
   * Sends the messages, and releases the entries, that waited for this change or an earlier one.
   */
  release(change: number): void {
    // The messages are in the order of their changes.
    for (
      let delayed = this.#delayed[0];
      delayed !== undefined && delayed.after <= change;
      delayed = this.#delayed[0]
    ) {
      this.#delayed.shift();
      this.#group.sendNow(delayed.to, delayed.message);
      delayed.recycle();
    }
    for (const entries of this.#compacted.takeUpTo(change)) {
      this.#compactedBytes -= sizeOf(entries);
      this.#group.state.release?.(entries);
    }
  }

  dropMessages(): void {
    this.#delayed = [];
  }

  /** Forgets everything, because a restarted node numbers its changes from zero. */
  reset(): void {
    this.#delayed = [];
    this.#compacted.takeAll();
    this.#compactedBytes = 0;
    this.storedChange = 0;
  }
}
