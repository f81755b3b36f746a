// Defines the terms that the fabric and JetStream share for holding a stream's messages while it
// has no leader.

import { fnvOfCodeUnits } from "./fnv.ts";
import { bytesAsLatin1 } from "./latin1-text.ts";

/** The role of a plain internal subscription in failover. */
export const holdRole = {
  /**
   * A subscription of the stream with the given hold key. It skips messages that a gate has held,
   * and receives them when they are released.
   */
  stream: 1,
  /**
   * A subscription that holds messages for the stream with the given hold key. All other
   * subscribers still receive them. With the source `route`, the gate holds only messages from this
   * server's clients and leaf nodes, and from the server itself.
   */
  gate: 2,
  /**
   * A subscription that watches forwarded messages without counting as a receiver. Its key is a
   * value of `observed`, which selects the messages.
   */
  observer: 3,
} as const;
export type HoldRole = (typeof holdRole)[keyof typeof holdRole];

export const observed = {
  /** Messages that enter the cluster at this server and go to a route or gateway. */
  entered: 0,
  /**
   * Like `entered`, for messages that expect no response. The traffic log records one subject per
   * second, and the observer receives nothing.
   */
  samples: 1,
  /**
   * Messages for a literal subscription or a domain that cross a leaf node link, or go from a hub
   * to a route. `origin` is the outgoing link.
   */
  crossings: 2,
} as const;

/** A hold key identifies a stream. Keys range from 1 to this value, which has nine digits. */
export const maxHoldKey = 999_999_999;

/**
 * Hold keys from this value up to twice this value identify streams in leaf clusters, and cross
 * links to leaf nodes.
 */
export const minLeafHoldKey: number = 2 ** 30;

/**
 * The key of a stream that moves across a leaf node link. It matches the stream's own key, and
 * crosses links that share a JetStream.
 */
export function moveHoldKey(key: number): number {
  return key + 2 * minLeafHoldKey;
}

/**
 * Converts between a stream's key in its leaf cluster and its key at the hub, in either direction.
 * Streams of the hub, and streams with the same name in other leaf clusters, are therefore not
 * affected.
 */
export function leafHoldKey(key: number, cluster: string): number {
  return key ^ minLeafHoldKey ^ (fnvOfCodeUnits(bytesAsLatin1(cluster)) % minLeafHoldKey);
}

/**
 * Under load, the traffic log keeps between one and two times this many bytes of the latest
 * messages.
 */
export const maxTrafficLogBytes: number = 4 * 1024 * 1024;

/**
 * The traffic log and its payload ring each move on to their other half after this long, even if
 * the current one is not full. Light traffic therefore reuses a few pages, instead of slowly making
 * all of them resident.
 */
export const maxTrafficLogMillis = 120_000;

/**
 * The traffic log also keeps up to this many bytes of the latest payloads, except for those above
 * half of it.
 */
export const maxLoggedPayloadBytes: number = 16 * 1024 * 1024;

/** The traffic log cuts the body of a direct get off at this length. */
export const maxLoggedGetBytes = 256;

/**
 * The traffic log keeps this much of the end of a PubAck, which is enough for a sequence of eleven
 * digits.
 */
export const loggedPubAckBytes = 16;

/** Whether the subject is that of a direct get, with or without a domain. */
export function isDirectGet(subject: string): boolean {
  const hasGetAt = (at: number): boolean => subject.startsWith(".API.DIRECT.GET.", at);
  return subject.startsWith("$JS.") && (hasGetAt(3) || hasGetAt(subject.indexOf(".", 4)));
}

/** A request or acknowledgement that was forwarded to another server, or a response from one. */
export interface LoggedMessage {
  readonly position: number;
  /** The monotonic time of the last input before the message. */
  readonly millis: number;
  readonly isResponse: boolean;
  /** The response has a status code, as the last one of a batch does. */
  readonly isStatus: boolean;
  /** The slot of the leaf node link on which a direct get was sent, and otherwise 0. */
  readonly link: number;
  readonly subject: string;
  readonly reply: string;
  /** Empty except for an acknowledgement, a direct get, or the end of a PubAck. */
  readonly body: string;
  /** Locates the headers and body of a request outside `$JS.`, which may be a publish. */
  readonly payload: {
    readonly position: number;
    readonly headerLength: number;
    readonly length: number;
  } | null;
}

/**
 * A tally keeps this much of the end of an acknowledgement subject, which includes its sequences.
 */
export const maxTalliedAckBytes = 80;

/**
 * Counts the messages and bytes that a reply subject still expects from a consumer on another
 * server. The caller adds requests; the fabric subtracts deliveries and final statuses.
 */
export interface Tally {
  messages: number;
  bytes: number;
  /** The end of the last delivery's acknowledgement subject, or "". */
  readonly lastAck: string;
  readonly deliveredMillis: number;
  close(): void;
}
