// Defines what a Raft node knows about the network paths to the other members. Its timeouts and
// windows follow these values, which never affect safety.

import type { MemberId } from "./members.ts";

/** A member with a lower handicap is a worse leader, but replicates as fast as a fit one. */
export const minDelayingHandicap = 1;

export interface Paths {
  /** The current round trip to the member, including queues. It need not be a whole number. */
  delayTicks(id: MemberId): number;
  /** The round trip without queues. */
  distanceTicks(id: MemberId): number;
  /** The bytes that the path can have in flight. */
  windowBytes(id: MemberId): number;
  /**
   * The bytes of entries that the path accepts now. 0 while earlier messages are waiting to be
   * sent.
   */
  freeBytes(id: MemberId): number;
  /** How unfit the member's server is to lead, or 0. This also applies to the node's own ID. */
  handicapOf(id: MemberId): number;
}

export const localPaths: Paths = {
  delayTicks: () => 0,
  handicapOf: () => 0,
  distanceTicks: () => 0,
  windowBytes: () => Number.POSITIVE_INFINITY,
  freeBytes: () => Number.POSITIVE_INFINITY,
};
