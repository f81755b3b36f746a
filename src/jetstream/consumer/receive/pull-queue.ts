// Holds the waiting pull requests in the order in which they are served: round robin or by priority. The caller passes in the
// time.

import { assert } from "../../../base/assert.ts";
import {
  noEntry,
  type OpenPull,
  type PullOrigin,
  type PullPriority,
  type Reportable,
  unknownEntry,
  unknownOrigin,
} from "../../stream/receiver-state.ts";
import type { PullSpec } from "./pull-spec.ts";

const noPriority = Number.MAX_SAFE_INTEGER;
const never = Number.POSITIVE_INFINITY;
/** The entry of a request that this server forwarded before it became the leader. It drops its tally, so followers see `noEntry`. */
export const ownEntry = ".";

export class PullRequest implements Reportable {
  readonly consumer: string;
  /** The reply subject, as bytes and as byte text. */
  readonly to: Uint8Array;
  readonly reply: string;
  readonly noWait: boolean;
  /** Infinity if the request does not expire. */
  expiresAt: number;
  readonly heartbeatMillis: number;
  readonly priority: PullPriority | null;
  /** The pin ID that the request carried or was assigned, or "". */
  pinId: string;
  /** The number of messages still requested. */
  left: number;
  delivered = 0;
  /** The number of bytes still allowed, or 0 for no limit. */
  bytesLeft: number;
  /** Infinity if no heartbeats were requested. */
  heartbeatAt: number;
  /** The deliveries that are counted above, but are deferred until their commit. */
  unsent = 0;
  unsentBytes = 0;
  readonly #limitsBytes: boolean;
  origin: PullOrigin = unknownOrigin;
  /** The previous request with this reply subject, which may have ended. See `InboxRequests`. */
  older: PullRequest | null = null;
  /** It came from another entry server, which resumes it if this server fails. */
  isForwarded = false;
  /** Its reply subject has had requests of several origins, so no tally is exact. */
  isMixed = false;
  /** Set if it arrived after a pause of this leader. See `Reporter.pausedSince`. */
  pausedSince: number | null = null;
  /** It was sent to an earlier leader. */
  isInherited = false;
  /** It is an earlier leader's view of a request, which the entry server may correct. */
  isCopy = false;
  /** It has outlasted its leader or its client's connection, where nats-server would have dropped it. */
  isCarriedOver = false;
  /**
   * It overlaps a request that was carried over, or another surplus one. A client that pulls again after reconnecting keeps two requests
   * open from then on, which must not take another client's share of `max_waiting`. It is set before the request is queued.
   */
  isSurplus = false;
  /** An open request is either queued or parked. */
  isOpen = true;
  isQueued = false;
  reportId = 0;
  next: PullRequest | null = null;
  previous: PullRequest | null = null;

  constructor(consumer: string, to: Uint8Array, reply: string, wanted: PullSpec, now: number) {
    this.consumer = consumer;
    this.#limitsBytes = wanted.maxBytes > 0;
    this.to = to;
    this.reply = reply;
    this.left = wanted.batch;
    this.bytesLeft = Math.max(0, wanted.maxBytes);
    this.noWait = wanted.noWait;
    this.expiresAt = wanted.expiresMillis === 0 ? never : now + wanted.expiresMillis;
    this.heartbeatMillis = wanted.heartbeatMillis;
    this.heartbeatAt = wanted.heartbeatMillis === 0 ? never : now + wanted.heartbeatMillis;
    this.priority = wanted.priority;
    this.pinId = wanted.priority?.id ?? "";
  }

  /**
   * Whether the followers need a change at once. An entry server counts deliveries itself, but does not report a request's end. If its
   * gateway ends at this server, it also reaches the next leader too late to correct a copy.
   */
  get isUrgent(): boolean {
    const { entry } = this.origin;
    return (
      this.isMixed ||
      entry === unknownEntry ||
      entry === noEntry ||
      !(this.isForwarded && this.isOpen)
    );
  }

  get hasState(): boolean {
    return this.isOpen || this.unsent > 0;
  }

  /** The messages that the client still expects. */
  get expected(): number {
    return this.unsent + (this.isOpen ? Math.max(1, this.left) : 0);
  }

  /** 0 for no limit. */
  get expectedBytes(): number {
    return this.#limitsBytes ? this.unsentBytes + (this.isOpen ? this.bytesLeft : 0) : 0;
  }

  get state(): OpenPull {
    const { consumer, reply, noWait, expiresAt, heartbeatMillis, heartbeatAt, origin } = this;
    return {
      kind: "pull",
      consumer,
      reply,
      batch: this.expected,
      maxBytes: this.expectedBytes,
      delivered: this.delivered - this.unsent,
      noWait,
      expiresAt,
      heartbeatMillis,
      heartbeatAt,
      priority: this.priority && { ...this.priority, id: this.pinId },
      origin: origin.entry === ownEntry ? { ...origin, entry: noEntry } : origin,
    };
  }

  postponeHeartbeat(now: number): void {
    if (this.heartbeatMillis > 0) {
      this.heartbeatAt = now + this.heartbeatMillis;
    }
  }

  get rank(): number {
    return this.priority?.priority ?? noPriority;
  }

  /** The time of the next heartbeat or of the expiry, whichever is earlier. Infinity if there is neither. */
  get due(): number {
    return Math.min(this.expiresAt, this.heartbeatAt);
  }
}

export class PullQueue {
  readonly #max: number;
  /** If true, lower priority numbers are served first. A change only affects requests as they are added or requeued. */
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
    assert(request.isOpen && !request.isQueued, "a pull request is queued twice, or after its end");
    request.isQueued = true;
    this.#size++;
    this.#surplus += Number(request.isSurplus);
    if (request.noWait) {
      this.#noWaits++;
    }
    this.#link(request);
  }

  remove(request: PullRequest): void {
    assert(request.isQueued, "the pull request is not queued");
    request.isQueued = false;
    this.#size--;
    this.#surplus -= Number(request.isSurplus);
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

  /** Counts a delivered message. Returns true if the request is complete and has been removed. */
  served(request: PullRequest): boolean {
    request.delivered++;
    request.left--;
    if (request.left <= 0) {
      this.remove(request);
      return true;
    }
    this.cycle(request);
    return false;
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
