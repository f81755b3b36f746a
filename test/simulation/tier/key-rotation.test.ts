// No order in which the servers go through a key rotation locks a tiered stream's messages away.

import { expect, test } from "bun:test";
import { lead } from "../streams/support/stored-files.ts";
import { fill, findings, loseAll, monitored, restart, tier } from "./tier-operator.ts";
import { numbers, TierWorld } from "./tier-world.ts";

const both = { key: "new", previousKey: "old" };
const onlyNew = { key: "new", previousKey: null };
const healthy = '{"status":"ok"}';

function play(servers: number, story: (world: TierWorld) => Promise<void>): Promise<void> {
  const world = TierWorld.of(servers, 1, { key: "old" });
  return world.cluster.play(async () => {
    await world.create({ num_replicas: servers });
    await fill(world, 2, servers);
    await story(world);
  });
}

test.each([
  ["each rotated server leads", (at: number) => at],
  ["a server with the old key leads as long as possible", () => 2],
])("each server completes the rotation before the next one begins: %s", (_, leaderAfter) =>
  play(3, async (world) => {
    for (const at of [0, 1, 2]) {
      await restart(world, at, both);
      await restart(world, at, onlyNew);
      await lead(world.cluster, leaderAfter(at), "S");
      await fill(world, 1, 3);
      await world.expectMessages(numbers(1, world.published));
      expect(await monitored(world, "/healthz", at)).toBe(healthy);
      expect(await findings(world, at)).toEqual([]);
    }
    await loseAll(world, onlyNew);
    expect(await tier(world, "restore S")).toStartWith("0 ");
    await world.expectMessages(numbers(1, 50));
  }),
);

test.each([
  ["the bucket is down", both],
  ["the server has no tiered_storage block", { ...both, tieredStorage: null }],
])("a rotation and a change of the cipher succeed while %s", (_, during) =>
  play(1, async (world) => {
    world.bucket.isDown = true;
    await restart(world, 0, during);
    world.cluster.losePower(0);
    world.bucket.isDown = false;
    await restart(world, 0, { ...onlyNew, cipher: "aes" });
    await fill(world, 1);
    await world.expectMessages(numbers(1, 30));
    await loseAll(world, onlyNew);
    expect(await tier(world, "restore S")).toStartWith("0 ");
    await world.expectMessages(numbers(1, 30));
  }),
);

test("a server that cannot decrypt the remote messages is unhealthy until it can", () =>
  play(3, async (world) => {
    // The stream gets a new Raft log, so the replaced server receives only the index.
    for (const replicas of [1, 3]) {
      await world.update({ num_replicas: replicas });
      await world.untilRemote(replicas);
      await world.cluster.pause(3000);
    }
    world.cluster.wipe(0);
    await restart(world, 0, onlyNew);
    await world.untilRemote(3);
    expect(await monitored(world, "/healthz")).toContain("a key that this server lacks");
    expect(await findings(world)).toContainEqual(
      expect.stringMatching(/^error tier_unavailable: .* cannot decrypt .* 20 messages/),
    );
    await restart(world, 0, both);
    expect(await monitored(world, "/healthz")).toBe(healthy);
  }));

test("an unreadable bucket is a warning of /healthz", () =>
  play(1, async (world) => {
    world.bucket.isDown = true;
    await restart(world, 0);
    await world.refusal("STREAM.MSG.GET.S", { seq: 1 });
    expect(await monitored(world, "/healthz")).toMatch(/"ok","warnings".*download failed/);
  }));

test("every server stays readable while a key is added to one after another", async () => {
  const world = TierWorld.of(3);
  await world.cluster.play(async () => {
    await world.create({ num_replicas: 3 });
    await fill(world, 1, 3);
    for (const at of [0, 1, 2]) {
      await restart(world, at, onlyNew);
      await lead(world.cluster, 0, "S");
      await world.publish(10);
      await world.cluster.pause(3000);
      expect(world.tiers.map(({ keyProblem }) => keyProblem)).toEqual([null, null, null]);
    }
    await world.untilRemote(3);
    expect(world.objectsWith("<message 40>")).toEqual([]);
    await world.expectMessages(numbers(1, 40));
  });
});
