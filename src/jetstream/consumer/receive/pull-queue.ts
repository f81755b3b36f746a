// Keeps the waiting pull requests in the order in which they are served: round robin or by
// priority.

import type { PullRequest } from "./pull-request.ts";

export class PullQueue {
  readonly #max: number;
  /**
   * If true, lower priority numbers are served first. A change only affects requests as they are
   * added or requeued.
   */
  isRanked = false;
  #head: PullRequest | null = null;
  #tail: PullRequest | null = null;
  #size = 0;
  #noWaits = 0;
  #surplus = 0;

  constructor(max: number) {
    this.#max = max;
  }

  get size(): number {
    return this.#size;
  }

  /** Surplus requests do not count, unless they exceed the limit by themselves. See `PullQuota`. */
  get isFull(): boolean {
    return this.#size >= this.#max + Math.min(this.#surplus, this.#max);
  }

  /** The number of waiting `no_wait` requests. */
  get noWaits(): number {
    return this.#noWaits;
  }

  get head(): PullRequest | null {
    return this.#head;
  }

  add(request: PullRequest): void {
    request.enter("queued");
    this.#size++;
    if (request.quota === "surplus") {
      this.#surplus++;
    }
    if (request.noWait) {
      this.#noWaits++;
    }
    this.#link(request);
  }

  remove(request: PullRequest): void {
    request.leave("queued");
    this.#size--;
    if (request.quota === "surplus") {
      this.#surplus--;
    }
    if (request.noWait) {
      this.#noWaits--;
    }
    this.#unlink(request);
  }

  /** Moves a request to the back of those with the same priority. */
  cycle(request: PullRequest): void {
    if (this.#size > 1) {
      this.#unlink(request);
      this.#link(request);
    }
  }

  /** Counts a delivered message. A request that is then complete is removed and ends. */
  served(request: PullRequest): void {
    request.delivered++;
    request.left--;
    if (request.left <= 0) {
      this.remove(request);
      request.end();
    } else {
      this.cycle(request);
    }
  }

  /** A copy of the queue, in order. */
  get all(): readonly PullRequest[] {
    const all: PullRequest[] = [];
    for (let request = this.#head; request !== null; request = request.next) {
      all.push(request);
    }
    return all;
  }

  #link(request: PullRequest): void {
    let before = this.#tail;
    if (this.isRanked) {
      while (before !== null && before.rank > request.rank) {
        before = before.previous;
      }
    }
    const after = before === null ? this.#head : before.next;
    request.previous = before;
    request.next = after;
    if (before === null) {
      this.#head = request;
    } else {
      before.next = request;
    }
    if (after === null) {
      this.#tail = request;
    } else {
      after.previous = request;
    }
  }

  #unlink(request: PullRequest): void {
    const { previous, next } = request;
    if (previous === null) {
      this.#head = next;
    } else {
      previous.next = next;
    }
    if (next === null) {
      this.#tail = previous;
    } else {
      next.previous = previous;
    }
    request.previous = null;
    request.next = null;
  }
}
