// Works out from the round trips between servers how a leadership transfer would change a stream's
// latency. A publish costs the round trip from its client to the leader, and the one from the
// leader to a quorum. The clients' locations are unknown.

import type { PeerId } from "../../replication/replica-id.ts";

/** A change below this many milliseconds, plus this share of the commit time, is not noticeable. */
const toleranceMillis = 10;
const toleranceShare = 0.1;
/** The share of a timer delay that still counts one sample later. */
const delayDecay = 0.95;

export type RoundTrip = (from: PeerId, to: PeerId) => number;

/**
 * Estimates the part of this server's round trips that a busy CPU cannot explain. Load only adds to
 * a round trip, so the shortest one ever measured counts. A server that has been busy since its
 * start has no good sample, but its timers are late.
 */
export class LeastDistances {
  readonly #shortest: Map<PeerId, number> = new Map();
  #delayMillis = 0;

  noteRoundTrip(peer: PeerId, millis: number): void {
    this.#shortest.set(peer, Math.min(millis, this.#shortest.get(peer) ?? millis));
  }

  noteTimerDelay(millis: number): void {
    this.#delayMillis = Math.max(millis, this.#delayMillis * delayDecay);
  }

  /** Both the ping and the pong may have waited for the event loop. */
  to(peer: PeerId): number {
    return Math.max(0, (this.#shortest.get(peer) ?? 0) - 2 * this.#delayMillis);
  }

  /** Unless this is true, `transferEffect` finds no transfer "faster". */
  get hasDistantPeer(): boolean {
    for (const millis of this.#shortest.values()) {
      if (millis > 2 * toleranceMillis) {
        return true;
      }
    }
    return false;
  }

  forget(peer: PeerId): void {
    this.#shortest.delete(peer);
  }
}

/**
 * "slower" if that is true for a client in any place. Otherwise "faster" if commits become faster
 * even by the leader's least distances.
 */
export function transferEffect(
  voters: readonly PeerId[],
  leader: PeerId,
  transferee: PeerId,
  roundTrip: RoundTrip,
  leastDistanceTo: (peer: PeerId) => number,
): "slower" | "same" | "faster" {
  const commitMillisAt = (peer: PeerId, between: RoundTrip = roundTrip): number =>
    voters
      .map((voter) => (voter === peer ? 0 : between(peer, voter)))
      .sort((one, other) => one - other)[voters.length >> 1] ?? 0;
  const [before, after] = [commitMillisAt(leader), commitMillisAt(transferee)];
  const tolerance = toleranceMillis + before * toleranceShare;
  // A client next to the present leader loses the most.
  if (roundTrip(leader, transferee) + after > before + tolerance) {
    return "slower";
  }
  const leastBefore = commitMillisAt(leader, (_, voter) => leastDistanceTo(voter));
  return after + 2 * tolerance < leastBefore ? "faster" : "same";
}
