// Defines the receivers and publishers of back-pressure, and the state of a blocked receiver.

import { assert } from "../../base/assert.ts";
import type { TrafficCounters } from "../../wasm/fabric.ts";
import type { SlotIndex } from "../../wasm/fabric-handles.ts";

/**
 * The state of a receiver that could not write all its pending bytes. It is created by the first
 * such write, and discarded when the outbox is empty or the connection is closed. Times are in
 * monotonic milliseconds.
 *
 * The socket is in one of three conditions, and each accepted byte returns it to the first:
 *
 * - Deferred: the server has not offered it all pending bytes yet, so the server is the one that is
 *   late. The receiver paces its sources, and is not penalized.
 * - Full (`isFull`): it did not accept all of the last write.
 * - Stuck (`isStuck`): it is full, and has accepted nothing for `stuckMillis`.
 *
 * `assertBlockedState` checks the invariants that are stated below.
 */
export interface BlockedState {
  readonly blockedAt: number;
  /** When the socket last accepted a byte. */
  progressAt: number;
  isFull: boolean;
  /** Invariant: a stuck socket is full. */
  isStuck: boolean;

  /** The bytes that the socket has accepted since it blocked. */
  readBytes: number;
  /**
   * The bytes that the socket has accepted lately. Both this and `sampleMillis` are halved from
   * time to time. Invariant: it is at most `readBytes`.
   */
  sampleBytes: number;
  /** The time that `sampleBytes` took, without the receiver's pauses. */
  sampleMillis: number;
  /** The longest time that one read has added to `sampleMillis`. */
  longestGapMillis: number;
  /** When `readBytes` last passed one of the marks by which a fast receiver is recognized. */
  fastAt: number;

  /**
   * The fabric reports the receiver only above this backlog. Change it with
   * `StallRule.setCeiling`, which updates the fabric's copy. Invariant: it is a whole number and
   * not negative.
   */
  ceilingBytes: number;
  /**
   * The sources that are suspended for this receiver. Invariant: each is either paced, with a
   * `readBytes` and no `dueAt`, or slowed, with a `dueAt` and no `readBytes`.
   */
  readonly waits: Wait[];
  /**
   * The value of `readBytes` at which the last paced source may continue. Invariant: no paced
   * source waits for more, so a new one never gets ahead of those that already wait.
   */
  promisedBytes: number;
  /**
   * Set once the receiver has had to buffer the messages of a faster publisher near its limit. The
   * memory budget may then disconnect it. Invariant: no publisher outpaces a route or gateway,
   * which `StallRule.decide` asserts.
   */
  isOutpaced: boolean;
  /**
   * When a route or gateway first could have had to wait for this receiver. Invariant: it is null
   * unless the receiver is a leaf node.
   */
  meshStalledAt: number | null;

  /** When the server at the other end of a link last showed that it is reading. */
  peerReadAt: number;
  /** For write_timeout: the rest of what was pending when `deadlineAt` was set. */
  owedBytes: number;
  /** When `owedBytes` must be written. Both are set again after that is done. */
  deadlineAt: number;
  /** Whether the miss of the current `deadlineAt` was reported (write_timeout: retry). */
  isReported: boolean;
}

/** Checks only the server's own bookkeeping, which no input or setting can contradict. */
export function assertBlockedState({ linkKind }: Receiver, state: BlockedState): void {
  assert(state.isFull || !state.isStuck, "a stuck socket is full");
  assert(state.sampleBytes <= state.readBytes, "a speed sample has only bytes that were read");
  assert(
    Number.isInteger(state.ceilingBytes) && state.ceilingBytes >= 0,
    "a ceiling is a whole number of bytes",
  );
  assert(
    state.meshStalledAt === null || linkKind === "leafnode",
    "only a leaf node limits the wait of a route or gateway",
  );
  for (const { dueAt, readBytes } of state.waits) {
    const isSlowed = Number.isFinite(dueAt);
    assert(isSlowed !== Number.isFinite(readBytes), "a waiting source is either slowed or paced");
    assert(isSlowed || readBytes <= state.promisedBytes, "a paced source waits for promised bytes");
  }
}

export interface Wait {
  readonly kind: PublisherKind;
  readonly waiter: Waiter;
  /** When a slowed publisher continues, or infinity if the receiver paces the waiter. */
  readonly dueAt: number;
  /** The receiver's `readBytes` at which a paced waiter continues, or infinity if it is slowed. */
  readonly readBytes: number;
}

/**
 * - `direct`: a client whose own message filled the receiver.
 * - `indirect`: the server itself, or a connection whose message it passed on through an import or
 *   answered.
 * - `forwarded`: a link whose message was forwarded to another link. It carries the traffic of many
 *   clients, so it waits last.
 */
export type PublisherKind = "direct" | "indirect" | "forwarded";

/** A source of messages that a full receiver can stall: a connection, or a part of the server. */
export interface Waiter {
  /** Set for a link. */
  readonly linkKind?: LinkKind | null;
  /** Called when the receiver has space again or is no longer waited for. */
  resumeInput(): void;
}

/** A connection as a source of messages. */
export interface Publisher extends Pick<Waiter, "resumeInput">, Receiver {
  /** Set for a while after one of its messages has met a full receiver. */
  recentReceivers: RecentReceivers | null;
}

export function isPublisher(waiter: Waiter): waiter is Publisher {
  return "recentReceivers" in waiter;
}

/** Where the messages of one publisher have gone. */
export interface RecentReceivers {
  /** The fastest of the receiving connections, and when it last received a message. */
  fastest: Receiver | null;
  fastestAt: number;
  /** When the oldest backlog among its latest receivers began. */
  backlogSince: number;
  /** When a stream last received a message. */
  storedAt: number;
  /** When the publisher last met a full receiver. */
  stalledAt: number;
  /** False until the publisher has met a full receiver a second time. */
  isKnown: boolean;
  /** When a receiver began to slow the publisher down. */
  slowedAt: number;
  /** The publisher's last step for each receiver that slows it down. */
  readonly steps: WeakMap<Receiver, Step>;
}

/** The bytes by which a slowed publisher has raised a receiver's ceiling cost it a wait. */
export interface Step {
  /** When the publisher may continue. */
  readonly dueAt: number;
  /** What such a step lasts in the long run. */
  readonly millis: number;
  /** The counters of the publisher and of the receiver at that step. */
  readonly sent: TrafficCounters;
  readonly received: TrafficCounters;
}

/** How fast a receiver read while it had a backlog. */
export interface Speed {
  readonly bytesPerMilli: number;
  readonly measuredAt: number;
}

/** Routes and gateways form the mesh, and carry many accounts. */
export type LinkKind = "mesh" | "leafnode";

/** The part of a connection that slow consumer handling uses. */
export interface Receiver {
  readonly slot: SlotIndex;
  readonly cid: number;
  readonly label: string;
  /** A route or gateway has no account. */
  readonly session?: { readonly account?: { readonly name: string } | null } | null;
  readonly isClosed: boolean;
  blockedState: BlockedState | null;
  /** Null for a client. */
  readonly linkKind: LinkKind | null;
  speed: Speed | null;
  /** How often publishers had to wait for this receiver. */
  stalls: number;
  /** If null, the server's limits apply. */
  readonly writeLimits: WriteLimits | null;
  /** Writes pending bytes to the socket. */
  flush(): void;
  /** Disconnects the receiver because its backlog is too large. */
  overflowed(): void;
  /** Disconnects the receiver because it missed the write deadline. */
  missedDeadline(): void;
  /** Reports a missed write deadline without disconnecting. */
  reportMissedDeadline(): void;
}

export interface WriteLimits {
  readonly writeDeadlineMillis: number;
  readonly writeTimeout: "default" | "close" | "retry";
}
