// Works out from the round trips between servers how a leadership transfer would change a stream's latency. A publish costs the round
// trip from its client to the leader, and the one from the leader to a quorum. The clients' locations are unknown.

import type { PeerId } from "../../replication/replica-id.ts";

/** A change below this many milliseconds, plus this share of the commit time, is not noticeable. */
const toleranceMillis = 10;
const toleranceShare = 0.1;

export type RoundTrip = (from: PeerId, to: PeerId) => number;

/** "slower" if that holds for a client in any place. Otherwise "faster" if commits become faster. */
export function transferEffect(
  voters: readonly PeerId[],
  leader: PeerId,
  transferee: PeerId,
  roundTrip: RoundTrip,
): "slower" | "same" | "faster" {
  const commitMillisAt = (peer: PeerId): number =>
    voters
      .map((voter) => (voter === peer ? 0 : roundTrip(peer, voter)))
      .sort((one, other) => one - other)[voters.length >> 1] ?? 0;
  const [before, after] = [commitMillisAt(leader), commitMillisAt(transferee)];
  const tolerance = toleranceMillis + before * toleranceShare;
  // A client next to the present leader loses the most.
  if (roundTrip(leader, transferee) + after > before + tolerance) {
    return "slower";
  }
  return after + 2 * tolerance < before ? "faster" : "same";
}
