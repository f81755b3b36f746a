// A leader that cannot reach the bucket hands over, but only if another server can reach it.

import { expect, test } from "bun:test";
import { ip } from "../cluster/configured-servers.ts";
import { lead } from "../streams/support/stored-files.ts";
import { numbers, TierWorld } from "./tier-world.ts";

test.each([
  ["unavailable", [0], [1, 2]],
  ["stall", [0], [1, 2]],
  ["denied", [0, 1], [2]],
  ["unavailable", [0, 1, 2], [0]],
] as const)("with the fault '%s' on servers %j, one of %j leads", (fault, affected, leaders) => {
  const world = TierWorld.of(3);
  const { cluster, bucket } = world;
  const probes = () => bucket.requests.filter(({ key }) => key.includes("probe")).length;
  return cluster.play(async () => {
    await world.create({ num_replicas: 3 });
    await lead(cluster, 0, "S");
    await world.publish(10);
    await world.untilRemote(3);
    expect(probes()).toBe(0);
    bucket.onRequest = ({ from }) => (affected.some((at) => ip(at) === from) ? fault : null);
    await world.publish(10);
    await cluster.pause(fault === "stall" ? 45_000 : 20_000);
    const [leader, { store }] = world.leader;
    expect<readonly number[]>(leaders).toContain(leader);
    expect(store.tier?.uploadedSequence).toBe(leader === 0 ? 10 : 20);
    bucket.onRequest = () => null;
    await cluster.pause(15_000);
    expect(world.leader[0]).toBe(leader);
    await world.untilRemote(3);
    const before = probes();
    await lead(cluster, 0, "S");
    await cluster.pause(10_000);
    expect([world.leader[0], probes()]).toEqual([0, before]);
    await world.expectMessages(numbers(1, 20));
  });
});
