import { expect, test } from "bun:test";
import { planLeaderMoves } from "../../../../src/jetstream/control/leader-plan.ts";
import type { PeerId } from "../../../../src/replication/replica-id.ts";
import { SimulatedRandom } from "../../../simulation/host/simulated-random.ts";
import { seeds } from "../../../support/seeds.ts";

const [a, b, c] = ["a", "b", "c"] as [PeerId, PeerId, PeerId];

function planned(load: number, weights: readonly number[], others: readonly number[]): string[] {
  const movable = weights.map((weight) => ({ weight, targets: [b, c] }));
  const loads = new Map(others.map((other, at) => [at === 0 ? b : c, other]));
  return planLeaderMoves(load, movable, loads, 10).map(
    ({ leadership, to }) => `${leadership.weight} ${to}`,
  );
}

test("equal streams are dealt out to the least loaded servers", () => {
  expect(planned(30, [5, 5, 5, 5, 5, 5], [0, 0])).toEqual(["5 b", "5 c", "5 b", "5 c"]);
});

test("a small difference is tolerated", () => {
  expect(planned(105, Array(21).fill(5), [95, 100])).toEqual([]);
});

test("a stream stays if its move would only shift the imbalance", () => {
  expect(planned(1000, [1000], [0, 0])).toEqual([]);
  expect(planned(200, [100, 100], [100, 100])).toEqual([]);
});

test("light streams stay beside a heavy one, because moving them would not help", () => {
  expect(planned(1030, [1000, 10, 10, 10], [0, 0])).toEqual([]);
});

test.each(seeds(50))("plans converge despite noise, and then move nothing: seed %d", (seed) => {
  const random = new SimulatedRandom(seed);
  const peers = [a, b, c];
  const streams = Array.from({ length: 60 }, () => ({
    rate: 5 + random.below(200),
    leader: peers[random.below(2)] as PeerId,
  }));
  const loadOf = (peer: PeerId): number =>
    streams.reduce((sum, { rate, leader }) => sum + (leader === peer ? rate : 0), 0);
  const movesByRound = Array.from({ length: 40 }, (_, round) => {
    const self = peers[round % 3] as PeerId;
    const targets = peers.filter((peer) => peer !== self);
    const movable = streams
      .filter(({ leader }) => leader === self)
      .map((stream) => ({ stream, targets, weight: stream.rate * (0.98 + random.below(5) / 100) }));
    const others = new Map(targets.map((peer) => [peer, loadOf(peer)]));
    const moves = planLeaderMoves(loadOf(self), movable, others, 4);
    for (const { leadership, to } of moves) {
      leadership.stream.leader = to;
    }
    return moves.length;
  });
  expect(movesByRound.slice(20)).toEqual(new Array(20).fill(0));
  expect(Math.max(...peers.map(loadOf)) / Math.min(...peers.map(loadOf))).toBeLessThan(1.12);
});
