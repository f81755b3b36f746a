// Tests what the disk budget allows on a full volume, and that copies ask it before they begin.

import { expect, spyOn, test } from "bun:test";
import { ip } from "../../cluster/configured-servers.ts";
import { DiagnosedCluster, memberConfig } from "../support/diagnosed-cluster.ts";
import { untilReplicasAgree } from "../support/replica-comparison.ts";
import { healthOf, untilHealthy } from "../support/server-health.ts";
import { createStream, lead, succeeded } from "../support/stored-files.ts";
import { FilledVolumes, insufficientResources, mebibyte } from "./filled-volumes.ts";

function onVolumes(
  sizes: readonly number[],
  story: (world: FilledVolumes) => Promise<void>,
): Promise<void> {
  const world = new FilledVolumes(1, sizes);
  return world.cluster.play(async () => {
    await untilHealthy(world.cluster);
    await world.cluster.pause(100);
    await story(world);
    await world.verify();
  });
}

test("a full server is healthy, serves memory streams, and resumes when a foreign file is deleted", () =>
  onVolumes([64], async (world) => {
    const { cluster } = world;
    await world.create(["LOG", "OBJ_O"]);
    await createStream(cluster, "M", { storage: "memory" });
    world.occupy(0);
    await cluster.pause(1100);
    expect(await world.publish("LOG", 10)).toBe(insufficientResources);
    const info = await cluster.client(0).request("$O.O.M.a", '{"size":9}', "Nats-Rollup: sub\r\n");
    expect(info?.body).toContain(`${insufficientResources}`);
    await cluster.ask(0, "m", "kept in memory", succeeded);
    expect(await healthOf(cluster, 0)).toBe("ok");
    world.vacate(0);
    await world.untilAccepted(["LOG"]);
    expect(cluster.machine(0).disk.preallocation.allocatedBytes("/data/jetstream/.reserve")).toBe(
      4 * mebibyte,
    );
  }));

test("without preallocation, publishes still leave the reserve", () =>
  onVolumes([64], async (world) => {
    const { disk } = world.cluster.machine(0);
    world.occupy(0, 28 * mebibyte);
    disk.canPreallocate = false;
    disk.remove("/data/jetstream/.reserve");
    await world.create(["LOG"]);
    await world.fill(["LOG"]);
    expect(disk.space().free).toBeGreaterThan(12 * mebibyte);
    await world.empty("LOG", "purge");
    await world.untilAccepted(["LOG"]);
  }));

test("workers drain a queue while another program takes all space that is freed", () =>
  onVolumes([64, 64, 64], async (world) => {
    await world.create(["JOBS"]);
    await world.burst(["JOBS"], 20);
    using _logger = world.cluster.simulation.time.every(5, () => {
      for (const at of world.cluster.alive) {
        world.occupy(at);
      }
    });
    await world.cluster.pause(5000);
    await world.empty("JOBS", "drain");
  }));

test("purging many streams that are smaller than a segment frees their space", () =>
  onVolumes([64], async (world) => {
    const names = Array.from({ length: 10 }, (_, at) => `S${at}`);
    await world.create(["LOG"]);
    for (const name of names) {
      await createStream(world.cluster, name, {});
      await world.cluster.ask(0, name.toLowerCase(), "x".repeat(300_000), succeeded);
    }
    world.occupy(0);
    await world.fill(["LOG"]);
    for (const name of names) {
      await world.api(`STREAM.PURGE.${name}`);
    }
    await world.untilAccepted(["LOG"]);
  }));

test("a full leader hands over, and catches up after a purge", () =>
  onVolumes([64, 64, 64], async (world) => {
    await world.create(["LOG"]);
    await lead(world.cluster, 1, "LOG");
    await world.burst(["LOG"], 40);
    await world.cluster.pause(15_000);
    world.occupy(1);
    await world.cluster.pause(2000);
    for (let round = 0; round < 8; round++) {
      expect(await world.burst(["LOG"], 10)).toBe(10);
    }
    await world.cluster.pause(6000);
    expect(await healthOf(world.cluster, 1)).toMatch(/needs \d+ MiB of disk space/);
    await world.empty("LOG", "purge");
    await untilHealthy(world.cluster);
    await world.soon("the follower has room", () => !world.isFull(1));
  }));

test("a purge commits while one follower is full and the other waits for space", () =>
  onVolumes([64, 64, 64], async (world) => {
    const { cluster } = world;
    await world.create(["LOG"]);
    await lead(cluster, 0, "LOG");
    cluster.kill(2);
    for (let count = 0; count < 17; count++) {
      await world.publish("LOG", 1_000_000);
    }
    await cluster.pause(8000);
    world.occupy(2, 3 * mebibyte);
    cluster.start(2);
    await cluster.pause(3000);
    expect(await healthOf(cluster, 2)).toContain("needs 17 MiB");
    world.occupy(1);
    await world.fill(["LOG"]);
    expect(await world.publish("LOG", 1000)).toBe(insufficientResources);
    await world.empty("LOG", "purge");
    await world.untilAccepted(["LOG"]);
  }));

test("a new replica that does not fit waits, and leaves the room to other streams", () =>
  onVolumes([64, 64, 64], async (world) => {
    const { cluster } = world;
    await world.create(["LOG"], { num_replicas: 1, placement: { tags: ["t0"] } });
    await world.create(["JOBS"], { num_replicas: 1, placement: { tags: ["t2"] } });
    for (let count = 0; count < 8; count++) {
      await world.publish("LOG", 1_000_000);
    }
    world.occupy(2, 13 * mebibyte);
    await cluster.pause(1100);
    const { config } = await world.api("STREAM.INFO.LOG");
    await world.api("STREAM.UPDATE.LOG", { ...config, num_replicas: 3, placement: undefined });
    await cluster.pause(20_000);
    expect(await healthOf(cluster, 2)).toContain("needs 8 MiB of disk space, and 4 MiB");
    expect(world.complaints.filter((line) => line.includes("needs 8 MiB"))).toHaveLength(1);
    expect(await world.burst(["LOG", "JOBS"], 10)).toBe(10);
    world.vacate(2);
    await untilHealthy(cluster);
    await untilReplicasAgree(cluster, "LOG");
  }));

test.each([[[64]], [[64, 64, 64]]])("a restore that does not fit on %p MiB is refused", (sizes) =>
  onVolumes(sizes, async (world) => {
    const config = { name: "LOG", storage: "file", num_replicas: sizes.length };
    const request = JSON.stringify({ config, state: { bytes: 50 * mebibyte } });
    const reply = await world.cluster.client(0).request("$JS.API.STREAM.RESTORE.LOG", request);
    expect(reply?.body).toMatch(/10047.*needs 50 MiB of disk space, and 4\d MiB/);
    await world.create(["LOG"]);
    await world.untilAccepted(["LOG"]);
  }),
);

test("a stream is created, deleted and created again on a full follower", () =>
  onVolumes([64, 64, 64], async (world) => {
    const { cluster } = world;
    world.occupy(2);
    await world.create(["LOG"]);
    await world.empty("LOG", "delete");
    await world.verify();
    await cluster.stop(2);
    // Without a reserve, the first stream leaves only empty files.
    const { disk } = cluster.machine(2);
    const directory = "/data/jetstream/$G/streams/JOBS";
    disk.makeDirectory(`${directory}/messages`);
    for (const name of ["meta", "meta.tmp", "replica.tmp", "messages/0000000001.log"]) {
      disk.writeText(`${directory}/${name}`, "");
    }
    await world.create(["JOBS"], { num_replicas: 2 });
    cluster.start(2);
    await cluster.pause(10_000);
    await untilHealthy(cluster);
    expect(
      [directory, "/data/jetstream-cluster/aside"].filter((path) => disk.exists(path)),
    ).toEqual([]);
  }));

test("set-aside data is reported after a restart, and does not lower the default limit", async () => {
  const world = await DiagnosedCluster.formed();
  const limit = async (): Promise<string | undefined> =>
    (await world.get(2, "/varz")).match(/"max_storage":\s*\d+/)?.[0];
  const before = await limit();
  const aside = "/data/jetstream-cluster/aside";
  world.kill(2);
  const { disk } = world.simulation.machine(ip(2));
  disk.makeDirectory(`${aside}/replica/jetstream`);
  disk.writeText(`${aside}/replica/jetstream/file`, "x".repeat(3 * mebibyte));
  world.start(2, memberConfig());
  await world.run(5000);
  expect(await limit()).toBe(before ?? "a limit");
  expect(await world.adviceFor(2, /^set_aside .*3\.00 MB/)).toContain(`delete ${aside}`);
  expect(await world.get(2, "/metrics")).toMatch(/midge_storage_set_aside_bytes\S* 3145728/);
  disk.removeDirectory(aside);
  await world.run(15_000);
  await world.expectHealthy();
});

test("a stream whose max_bytes reaches into the reserve keeps discarding old messages", () =>
  onVolumes([64], async (world) => {
    await world.create(["LOG"], { max_bytes: 50 * mebibyte });
    for (let count = 0; count < 150; count++) {
      await world.soon("a publish", async () => (await world.publish("LOG", 500_000)) === 0);
    }
    world.stored = world.stored.slice(-100);
  }));

test("deleting every fifth key of a full bucket restores publishing", () =>
  onVolumes([64], async (world) => {
    await world.create(["KV_K"]);
    await world.fill(["KV_K"]);
    const kept = world.stored.filter((_, at) => at % 5 !== 0);
    world.stored = world.stored.filter((_, at) => at % 5 === 0);
    await world.empty("KV_K", "drain");
    world.stored = kept;
    await world.untilAccepted(["KV_K"]);
  }));

/** Fills the volumes through LOG, and lets its messages expire into the stream DEAD. */
async function expireIntoDeadLetters(world: FilledVolumes, full: number[], limits: object) {
  const { cluster } = world;
  const replicas = cluster.alive.length;
  await world.create(["LOG"]);
  await createStream(cluster, "DEAD", { ...limits, num_replicas: replicas });
  if (replicas > 1) {
    await lead(cluster, 0, "DEAD");
  }
  const consumer = { durable_name: "W", ack_policy: "explicit", dead_letter_subject: "dead" };
  await world.api("CONSUMER.CREATE.LOG.W", { stream_name: "LOG", config: consumer });
  for (let count = 0; count < 30; count++) {
    await world.publish("LOG", 200_000);
  }
  await cluster.pause(2000);
  for (const at of full) {
    world.occupy(at);
  }
  await world.fill(["LOG"]);
  const { config, state } = await world.api("STREAM.INFO.LOG");
  await world.api("STREAM.UPDATE.LOG", { ...config, max_age: 1e9, duplicate_window: 0 });
  world.stored = [];
  return state.messages;
}

test.each([
  [[64], [0]],
  [
    [64, 64, 64],
    [0, 1, 2],
  ],
  [
    [64, 64, 64],
    [1, 2],
  ],
])("messages expire into dead letters on %p MiB while %p are full", (sizes, full) =>
  onVolumes(sizes, async (world) => {
    const count = await expireIntoDeadLetters(world, full, { max_msgs: 2 });
    await world.soon("expiry", async () => (await world.api("STREAM.INFO.LOG")).state.bytes === 0);
    expect((await world.api("STREAM.INFO.DEAD")).state.last_seq).toBe(count);
  }),
);

test.each([
  [[64], [0]],
  [
    [64, 64, 64],
    [1, 2],
  ],
])("dead letters leave space for a purge on %p MiB while %p stay full", (sizes, full) =>
  onVolumes(sizes, async (world) => {
    const count = await expireIntoDeadLetters(world, full, {});
    const { time } = world.cluster.simulation;
    using _logger = time.every(50, () => full.map((at) => world.occupy(at)));
    await world.cluster.pause(5000);
    const left = (await world.api("STREAM.INFO.LOG")).state.messages;
    expect(left).toBeWithin(1, count);
    expect((await world.api("STREAM.INFO.DEAD")).state.messages).toBe(count - left);
    await world.empty("LOG", "purge");
  }),
);

test("a running server measures its volume only in the background, one call at a time", async () => {
  const world = await DiagnosedCluster.formed();
  const { disk } = world.simulation.machine(ip(0));
  const blocking = spyOn(disk, "space");
  const hanging = spyOn(disk, "measureSpace").mockImplementation(() => undefined);
  await world.run(12_000);
  await world.get(0, "/metrics");
  await world.expectHealthy();
  expect([blocking.mock.calls.length, hanging.mock.calls.length]).toEqual([0, 1]);
});
