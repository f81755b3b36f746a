// Queues the changes of groups, and other callbacks, until their journal ticket is durable.

import { required } from "../base/assert.ts";
import { TicketQueue } from "../base/ticket-queue.ts";
import { type Changes, recycleChanges } from "../raft/member-store.ts";

interface StoringGroup {
  stored(change: number): void;
}

export class UnstoredChanges {
  readonly #waiting: TicketQueue<Changes | (() => void)> = new TicketQueue();
  /**
   * The group of each waiting `Changes`. A callback that knew both would be garbage in every turn.
   */
  readonly #groups: StoringGroup[] = [];

  add(ticket: number, onDurable: () => void): void {
    this.#waiting.add(ticket, onDurable);
  }

  addChanges(ticket: number, group: StoringGroup, changes: Changes): void {
    this.#waiting.add(ticket, changes);
    this.#groups.push(group);
  }

  onDurable(ticket: number): void {
    const waiting = this.#waiting;
    for (
      let next = waiting.takeFirst(ticket);
      next !== undefined;
      next = waiting.takeFirst(ticket)
    ) {
      if (typeof next === "function") {
        next();
      } else {
        required(this.#groups.shift(), "durable changes have no group").stored(next.change);
        recycleChanges(next);
      }
    }
  }

  clear(): void {
    this.#waiting.takeAll();
    this.#groups.length = 0;
  }
}
