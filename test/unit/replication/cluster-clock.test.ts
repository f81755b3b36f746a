import { expect, test } from "bun:test";
import { ClusterClock } from "../../../src/replication/cluster-clock.ts";
import type { PeerId } from "../../../src/replication/replica-id.ts";

const day = 86_400_000;
const epoch = 20_000 * day;
const unknown = Number.POSITIVE_INFINITY;

/** The offset of each peer's clock, unless the peer is down or does not send its time. */
type Peers = readonly (number | "down" | "old")[];

/** Returns a function that sets the clocks, and returns the local error and `maxAheadMillis`. */
function cluster(): (
  own: number,
  peers: Peers,
  options?: { isRecent?: boolean; after?: number },
) => number[] {
  let [now, offset] = [0, 0];
  const clock = new ClusterClock({
    monotonicMillis: () => now,
    wallMillis: () => epoch + now + offset,
    wallNanos: () => BigInt(epoch + now + offset) * 1_000_000n,
  });
  return (own, peers, { isRecent = true, after = 400 } = {}) => {
    [now, offset] = [now + after, own];
    const ids = peers.map((peer, at) => {
      const id = `${at}` as PeerId;
      if (peer === "down") {
        clock.forget(id);
      } else {
        clock.receive(id, peer === "old" ? 0 : epoch + now + peer, isRecent);
      }
      return id;
    });
    clock.review("self" as PeerId, ["self" as PeerId, ...ids]);
    expect(clock.wallNanos()).toBe(BigInt(clock.wallMillis()) * 1_000_000n);
    return [clock.wallMillis() - epoch - now, clock.maxAheadMillis];
  };
}

test.each<[number, Peers, number, number]>([
  [day, [0, 0], 0, 0],
  [-day, [0, 0], 0, 0],
  [9000, [0, 0], 9000, 0],
  [0, [day, 0], 0, 0],
  [day, [day, 0, 0, 0], 0, 0],
  [day, [day, 0, "down", "down"], day, day],
  [day, [0], day, day],
  [0, [day], 0, 0],
  [day, ["down", "down"], day, unknown],
  [day, ["old", "old"], day, 0],
  [day, [], day, 0],
])(
  "a start at %i with peers %j leaves an error of %i, and may be %d ahead",
  (own, peers, error, ahead) => {
    expect(cluster()(own, peers)).toEqual([error, ahead]);
  },
);

test("the majority's time outlasts the majority, until a new one agrees on another", () => {
  const set = cluster();
  set(0, [0, 0]);
  expect(set(day, ["down", "down"], { after: day })).toEqual([0, 0]);
  expect(set(day, [0, "down"])).toEqual([0, 0]);
  expect(set(day, [0, day])).toEqual([day, 0]);
});

test("delayed heartbeats do not change the time", () => {
  const set = cluster();
  set(day, [0, 0]);
  expect(set(day, [-60_000, -60_000], { isRecent: false })).toEqual([0, 0]);
  expect(set(day, [-3000, -3000])).toEqual([0, 0]);
});

test("a clock near the limit does not alternate between right and wrong", () => {
  const set = cluster();
  const errors = [9900, 10_100, 9900, 10_100, 4000].map((own) => set(own, [0, 0])[0]);
  expect(errors).toEqual([9900, 0, 0, 0, 4000]);
});

test("a server that stays alone trusts its clock after five minutes", () => {
  const set = cluster();
  set(0, ["down", "down"]);
  expect(set(0, ["down", "down"], { after: 299_000 })).toEqual([0, unknown]);
  expect(set(0, ["down", "down"], { after: 1000 })).toEqual([0, 0]);
});
