// Defines the receivers and publishers of back-pressure, and the state of a blocked receiver.

import type { SlotIndex } from "../../wasm/fabric-handles.ts";

/** The state of a receiver that could not write all its pending bytes. */
export interface BlockedState {
  /** When the socket last accepted a byte. */
  progressAt: number;
  /** When the server at the other end of a link last showed that it is reading. */
  peerReadAt: number;
  /** When a route or gateway was first stalled by this leaf node link. */
  meshStalledAt: number | null;
  /** Whether the socket has accepted any bytes since it blocked. */
  hasAccepted: boolean;
  /** How much longer the socket has needed for those bytes than a fast receiver would have. */
  lagMillis: number;
  /**
   * The socket did not accept all of the last write. If it did, the server is the one that is late,
   * and the receiver is not penalized.
   */
  isFull: boolean;
  isStuck: boolean;
  /** A publisher has continued without waiting for this receiver, for the sake of its others. */
  isOvertaken: boolean;
  /** Until this time, receivers of similar speed wait for this one to reduce its backlog. */
  catchUpUntil: number;
  /**
   * The receiver is stuck or paused. The fabric does not report it as full, and only the periodic
   * probe writes to it.
   */
  isSkipped: boolean;
  /**
   * For write_timeout: `owedBytes`, the rest of what was pending when the deadline was set, must be
   * written by `deadlineAt`.
   */
  deadlineAt: number;
  owedBytes: number;
  /** Whether its missed deadline was reported (write_timeout retry). */
  isReported: boolean;
  /** The publishers that are stalled until there is space. */
  waits: Wait[];
  /** The backlog when the last of them was stalled. */
  stalledAtBytes: number;
}

/** A period in which a receiver's socket is full again and again. It spans many blocked states. */
export interface Congestion {
  readonly startedAt: number;
  /** When the socket was last full. */
  fullAt: number;
  /** Since when it has been full without a break in which its publishers had caught up. */
  fullSince: number;
  /** The bytes that the socket has accepted since then. */
  acceptedBytes: number;
  /** How many probes have found it full. */
  fullProbes: number;
  /** Whether a burst caused it under a small limit. Null until `detectBurst` decides. */
  isBurst: boolean | null;
  /** The bytes that the blocked socket has lately accepted, and the time that they took. */
  sampleBytes: number;
  sampleMillis: number;
}

export interface Wait {
  readonly kind: PublisherKind;
  readonly waiter: Waiter;
  readonly startedAt: number;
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
  /** Called when the receiver has space again or is no longer waited for. */
  resumeInput(): void;
}

/** A connection as a source of messages. */
export interface Publisher extends Waiter, Receiver {
  /** Set for a while after one of its messages has met a full receiver. */
  recentReceivers: RecentReceivers | null;
}

export function isPublisher(waiter: Waiter): waiter is Publisher {
  return "recentReceivers" in waiter;
}

/** Where the messages of one publisher have gone. */
export interface RecentReceivers {
  /** Some of the receiving connections, each with the time of its last message. */
  readonly connections: Map<Receiver, number>;
  /** When a stream last received a message. */
  storedAt: number;
  /** When the publisher last met a full receiver. */
  stalledAt: number;
  /** False until the publisher has met a full receiver a second time. */
  isKnown: boolean;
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
  /** Until this time, the receiver's socket has lately been full for longer than it has not. */
  busyUntil: number;
  /** The current or last congestion. */
  congestion: Congestion | null;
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
