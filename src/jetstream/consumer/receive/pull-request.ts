// Defines a pull request on the server that serves it: how much it still wants, and its states.
// Each state changes only through the methods here, which assert the allowed transitions.
// docs/internals/failover.md explains entry servers, tallies and copies.

import { assert } from "../../../base/assert.ts";
import {
  noEntry,
  type OpenPull,
  ownEntry,
  type PullOrigin,
  type PullPriority,
  type Reportable,
  unknownEntry,
  unknownOrigin,
} from "../../stream/receiver-state.ts";
import type { PullSpec } from "./pull-spec.ts";

const noPriority = Number.MAX_SAFE_INTEGER;
const never = Number.POSITIVE_INFINITY;

/**
 * Where the request is. This is the only state that matters while no server fails or stops.
 *
 *     queued <--> unplaced <--> parked
 *                    |
 *                    v
 *                  ended
 */
export type PullPhase =
  /** The request is new, or is being moved. No accepted request stays in this phase. */
  | "unplaced"
  /** The request waits for messages in `PullQueue`. */
  | "queued"
  /** The request waits in `ParkedPulls` for its client, or for a correction by its entry server. */
  | "parked"
  /** The request is complete or closed. Its deferred deliveries may still be unsent. */
  | "ended";

/**
 * Which failures the request has outlasted.
 *
 * | From     | Event                  | To              |
 * |----------|------------------------|-----------------|
 * | ordinary | `enter("parked")`      | interrupted     |
 * | ordinary | `becomeResumed`        | resumed         |
 * | any      | `becomeCopy`           | copy            |
 * | resumed  | `onSubscriberMissing`  | interrupted     |
 * | copy     | `onSubscriberMissing`  | interruptedCopy |
 */
export type PullHistory =
  /** The client sent the request to this leader, and has stayed connected. */
  | "ordinary"
  /** The request's client has been absent. */
  | "interrupted"
  /**
   * The request was sent to an earlier leader, and its entry server has sent the rest of it to this
   * one.
   */
  | "resumed"
  /**
   * A leader's view of a request from before a change of leader, which the entry server may
   * correct.
   */
  | "copy"
  /** The request is a copy whose client has been absent. */
  | "interruptedCopy";

/**
 * Which server brings the request to the next leader if this one fails: its "entryServer" from a
 * tally, or the "replicas" from their copies. It is chosen on arrival, and falls back to "replicas"
 * when the request has been parked or corrected.
 */
export type PullBackup = "entryServer" | "replicas";

/**
 * The requests of its reply subject have a "single" entry server, or "mixed" ones so that no tally
 * is exact. "mixed" is final.
 */
export type InboxOrigins = "single" | "mixed";

/**
 * How it counts towards `max_waiting`, which is decided before it is queued. A "surplus" request
 * overlaps one that nats-server would have dropped. A client that pulls again after reconnecting
 * keeps two requests open from then on, which must not take another client's share.
 */
export type PullQuota = "regular" | "surplus";

export class PullRequest implements Reportable {
  readonly consumer: string;
  /** The reply subject, as bytes and as text. */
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
  /** The request's neighbours in `PullQueue`. */
  next: PullRequest | null = null;
  previous: PullRequest | null = null;
  #phase: PullPhase = "unplaced";

  // Failover's fields are in this object too, so that a request needs no second allocation.
  #history: PullHistory = "ordinary";
  #backup: PullBackup = "replicas";
  #inboxOrigins: InboxOrigins = "single";
  #quota: PullQuota = "regular";
  origin: PullOrigin = unknownOrigin;
  /** The previous request with this reply subject, which may have ended. See `InboxRequests`. */
  older: PullRequest | null = null;
  /** Set if it arrived after a pause of this leader. See `Reporter.pausedSince`. */
  pausedSince: number | null = null;
  reportId = 0;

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

  get rank(): number {
    return this.priority?.priority ?? noPriority;
  }

  /**
   * The time of the next heartbeat or of the expiry, whichever is earlier. Infinity if there is
   * neither.
   */
  get due(): number {
    return Math.min(this.expiresAt, this.heartbeatAt);
  }

  postponeHeartbeat(now: number): void {
    if (this.heartbeatMillis > 0) {
      this.heartbeatAt = now + this.heartbeatMillis;
    }
  }

  // --- phase

  get phase(): PullPhase {
    return this.#phase;
  }

  get isOpen(): boolean {
    return this.#phase !== "ended";
  }

  /** Only the collection that takes the request calls this. */
  enter(phase: "queued" | "parked"): void {
    assert(this.#phase === "unplaced", "a pull request waits in two places, or after its end");
    this.#phase = phase;
    if (phase === "parked" && this.#history === "ordinary") {
      this.#history = "interrupted";
    }
  }

  /** Only the collection that has the request calls this. */
  leave(phase: "queued" | "parked"): void {
    assert(this.#phase === phase, "a pull request is removed from a place where it does not wait");
    this.#phase = "unplaced";
  }

  /**
   * Ends the request. May be called twice, because a complete request is also closed when its
   * deferred deliveries are discarded.
   */
  end(): void {
    assert(
      this.#phase === "unplaced" || this.#phase === "ended",
      "a pull request ends while it waits",
    );
    this.#phase = "ended";
  }

  // --- history

  get history(): PullHistory {
    return this.#history;
  }

  get isCopy(): boolean {
    return this.#history === "copy" || this.#history === "interruptedCopy";
  }

  /**
   * Whether it comes from an earlier leader, and no delivery or heartbeat has missed its subscriber
   * since.
   */
  get isInherited(): boolean {
    return this.#history === "resumed" || this.#history === "copy";
  }

  becomeResumed(): void {
    assert(this.#isArriving, "a pull request is resumed after its arrival");
    this.#history = "resumed";
  }

  /** No tally counts a copy. */
  becomeCopy(): void {
    assert(
      this.#phase === "unplaced",
      "a pull request becomes a copy while it waits, or after its end",
    );
    this.#history = "copy";
    this.#backup = "replicas";
  }

  onSubscriberMissing(): void {
    if (this.#history === "resumed") {
      this.#history = "interrupted";
    } else if (this.#history === "copy") {
      this.#history = "interruptedCopy";
    }
  }

  get #isArriving(): boolean {
    return this.#phase === "unplaced" && this.#history === "ordinary";
  }

  // --- backup

  get backup(): PullBackup {
    return this.#backup;
  }

  relyOnEntryServer(): void {
    assert(this.#isArriving, "a pull request gets an entry server after its arrival");
    this.#backup = "entryServer";
  }

  relyOnReplicas(): void {
    this.#backup = "replicas";
  }

  // --- the other requests of its reply subject

  get inboxOrigins(): InboxOrigins {
    return this.#inboxOrigins;
  }

  becomeMixed(): void {
    this.#inboxOrigins = "mixed";
  }

  get quota(): PullQuota {
    return this.#quota;
  }

  /**
   * Links it to the previous request of its reply subject for which the client still expects
   * messages.
   */
  follow(older: PullRequest): void {
    assert(this.#phase === "unplaced", "the quota of a pull request changes while it waits");
    this.older = older;
    if (older.history !== "ordinary" || older.quota === "surplus") {
      this.#quota = "surplus";
    }
  }

  // --- what the followers get

  /**
   * Whether the followers need a change at once. They can wait only while an entry server in this
   * cluster has an exact tally. An entry server does not tell the next leader that a request has
   * ended, and reaches that leader too late if its gateway ends at this server.
   */
  get isUrgent(): boolean {
    const { entry } = this.origin;
    const hasExactTally =
      this.#backup === "entryServer" &&
      this.#inboxOrigins === "single" &&
      entry !== unknownEntry &&
      entry !== noEntry;
    return !(hasExactTally && this.isOpen);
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
}
