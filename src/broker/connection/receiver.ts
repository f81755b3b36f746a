// Defines the receivers and publishers of back-pressure, and the state of a blocked receiver.

import type { SlotIndex } from "../../wasm/fabric-handles.ts";

/** The state of a receiver that could not write all its pending bytes. */
export interface BlockedState {
  readonly blockedAt: number;
  /** When the socket last accepted a byte. */
  progressAt: number;
  /** When the server at the other end of a link last showed that it is reading. */
  peerReadAt: number;
  /** When a route or gateway first had to wait for this receiver. */
  meshStalledAt: number | null;
  /** The bytes that the socket has accepted since it blocked. */
  readBytes: number;
  /** What it has accepted lately, and the time that this took without its pauses. */
  sampleBytes: number;
  sampleMillis: number;
  /** The longest time that one read has added to the sample. */
  longestGapMillis: number;
  /** When `readBytes` last passed one of the marks by which a fast receiver is recognized. */
  fastAt: number;
  /** The value of `readBytes` at which the last source that it paces may continue. */
  promisedBytes: number;
  /** The fabric reports the receiver only above this backlog. */
  ceilingBytes: number;
  /**
   * The socket did not accept all of the last write. If it did, the server is the one that is late,
   * and the receiver is not penalized.
   */
  isFull: boolean;
  /** The socket has accepted nothing for `stuckMillis`. */
  isStuck: boolean;
  /** Near the limit, a publisher has gone faster than this receiver reads. */
  isOutpaced: boolean;
  /**
   * For write_timeout: `owedBytes`, the rest of what was pending when the deadline was set, must be
   * written by `deadlineAt`.
   */
  deadlineAt: number;
  owedBytes: number;
  /** Whether its missed deadline was reported (write_timeout retry). */
  isReported: boolean;
  waits: Wait[];
}

export interface Wait {
  readonly kind: PublisherKind;
  readonly waiter: Waiter;
  /** When a slowed publisher continues, or infinity if the receiver paces the waiter. */
  readonly dueAt: number;
  /** The waiter also continues when the receiver's `readBytes` reaches this. */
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
  /** All payload that the publisher had sent, and that the receiver had received, at that step. */
  readonly sentBytes: number;
  readonly receivedBytes: number;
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
