// Restores the first replica of a stream that is being scaled up from one replica. As the only
// voter, that replica elects itself without the others.

import { expect, test } from "bun:test";
import { memberConfig, three } from "../support/diagnosed-cluster.ts";
import { VolumeCluster } from "../support/volume-cluster.ts";

/** Only s0 has the stream SCALED. */
async function unreplicated(): Promise<VolumeCluster> {
  const world = new VolumeCluster();
  world.registerNames();
  world.delay(3, 10);
  for (const index of three) {
    world.start(index, memberConfig(`server_tags: [t${index}]`));
  }
  expect(await world.becomesHealthy()).toBe(true);
  const config = { name: "SCALED", placement: { tags: ["t0"] } };
  await world.request(0, "$JS.API.STREAM.CREATE.SCALED", config);
  await world.request(0, "$JS.API.STREAM.UPDATE.SCALED", { name: "SCALED" });
  expect(await world.publishTo(0, "SCALED")).toBe(true);
  return world;
}

/** The stream's group, in the format of /raftz. */
function groupAt(
  world: VolumeCluster,
  index: number,
): Readonly<Record<"term" | "size" | "pindex", number>> {
  const [group] = Object.values(world.at(index).jetStream.engine?.cluster?.groups("A") ?? {});
  return { term: 0, size: 0, pindex: 0, ...group };
}

async function scaleUpUntil(world: VolumeCluster, isReached: () => boolean): Promise<void> {
  const client = world.client(0, "a");
  await world.run(20);
  const config = JSON.stringify({ name: "SCALED", num_replicas: 3 });
  client.publish("$JS.API.STREAM.UPDATE.SCALED", config, "reply");
  expect(await world.millisUntil(isReached)).toBeFinite();
  client.close();
}

test.each<readonly [string, (world: VolumeCluster) => boolean]>([
  [
    "a part of the snapshot",
    (world) => (world.replicaOf(1, "SCALED")?.store.state.messages ?? 0) > 3,
  ],
  ["the snapshot", (world) => groupAt(world, 1).pindex > 0],
  ["a vote", (world) => groupAt(world, 1).size === 3],
])("writes after the restore reach new replicas that had %s", async (_, isReached) => {
  const world = await unreplicated();
  const copy = world.volumeOf(0);
  for (let left = 8; left > 0; left--) {
    await world.publishTo(0, "SCALED", 300_000);
  }
  await scaleUpUntil(world, () => isReached(world));
  for (const index of three) {
    world.kill(index);
  }
  world.mount(0, copy);
  world.forgetAcknowledgements();
  world.start(0);
  await world.run(7000);
  for (let left = 8; left > 0; left--) {
    expect(await world.publishTo(0, "SCALED")).toBe(true);
  }
  world.start(1);
  await world.run(5000);
  world.start(2);
  expect(await world.becomesHealthy()).toBe(true);
  await world.createStreams();
  await world.expectConsistent();
});

test.each([[[0]], [[0, 1, 2]]])(
  "a copy that lists learners yields to the completed scale-up when %p restart",
  async (restarted) => {
    const world = await unreplicated();
    await scaleUpUntil(world, () => groupAt(world, 1).term > 0);
    expect(groupAt(world, 0).size).toBe(1);
    const copy = world.volumeOf(0);
    await world.run(3000);
    expect(await world.publishTo(0, "SCALED")).toBe(true);
    for (const index of restarted) {
      world.kill(index);
    }
    world.mount(0, copy);
    await world.run(3000);
    for (const index of restarted) {
      world.start(index);
      await world.run(5000);
    }
    expect(await world.becomesHealthy()).toBe(true);
    await world.createStreams();
    await world.expectConsistent();
  },
);
