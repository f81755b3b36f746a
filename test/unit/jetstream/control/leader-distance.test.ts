// Tests that a leader moves because of its distance from a quorum, and not because of its busy CPU.

import { expect, test } from "bun:test";
import {
  LeastDistances,
  transferEffect,
} from "../../../../src/jetstream/control/leader-distance.ts";
import type { PeerId } from "../../../../src/replication/replica-id.ts";

const voters = ["a", "b", "c"] as [PeerId, PeerId, PeerId];
const [leader, transferee] = voters;

test.each([
  ["has always been distant", [60, 60], [1], "faster"],
  ["was near before it became busy", [1, 60], [1], "same"],
  ["has been busy since its start", [60, 60], [25, 3, 10], "same"],
  ["is distant and was stalled long ago", [60], [500, ...Array(100).fill(1)], "faster"],
] as const)("the effect of a transfer from a leader that %s", (_, roundTrips, delays, effect) => {
  const least = new LeastDistances();
  for (const peer of voters) {
    for (const millis of roundTrips) {
      least.noteRoundTrip(peer, millis);
    }
  }
  for (const millis of delays) {
    least.noteTimerDelay(millis);
  }
  const roundTrip = (from: PeerId, to: PeerId): number => ([from, to].includes(leader) ? 60 : 1);
  expect(transferEffect(voters, leader, transferee, roundTrip, (peer) => least.to(peer))).toBe(
    effect,
  );
});
