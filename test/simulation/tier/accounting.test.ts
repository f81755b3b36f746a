// Checks that the storage limits of servers and accounts count a tiered stream's local messages and
// its index, and that its objects have limits of their own.

import { describe, expect, test } from "bun:test";
import { filesOf } from "../streams/support/stored-files.ts";
import { bodyOf, numbers, TierWorld, tierOptions } from "./tier-world.ts";

const kib = 1024;
const tib = 2 ** 40;
const maxStore = 100 * kib;
const local = (bytes: number): object => ({ "midge.tier.local_bytes": `${bytes}` });

async function usage(world: TierWorld): Promise<{ storage: number; reserved_storage: number }> {
  // The servers exchange their usage periodically.
  await world.cluster.pause(4000);
  return JSON.parse(await world.api("INFO"));
}

/** The size of the index files on these servers' disks. */
function indexBytes({ cluster }: TierWorld, servers = cluster.alive): number {
  const files = servers.flatMap((at) => [...filesOf(cluster, at, /\/tier\/.*\.index$/).values()]);
  return files.reduce((sum, { length }) => sum + length, 0);
}

/** Publishes single messages until one is rejected, and returns the error code. */
async function fill(world: TierWorld, body = bodyOf): Promise<number> {
  for (let tries = 0; tries < 2000; tries++) {
    const reply = await world.cluster.client(0).request("s.0", body(world.published + 1));
    const { error } = JSON.parse(reply?.body ?? "");
    if (error !== undefined) {
      return error.err_code;
    }
    world.published++;
  }
  return 0;
}

describe.each([1, 3])("with %d replicas", (replicas) => {
  test("a stream grows beyond the server's limit, also after a restart", async () => {
    const world = TierWorld.of(replicas, 1, { maxStore });
    await world.cluster.play(async () => {
      await world.create({ num_replicas: replicas, max_bytes: tib });
      for (let round = 0; round < 4; round++) {
        await world.publish(250);
        await world.untilRemote(replicas);
        if (round === 2) {
          await world.restartAll();
        }
      }
      expect(await usage(world)).toMatchObject({
        storage: indexBytes(world),
        reserved_storage: replicas,
      });
      await world.expectMessages(numbers(1, 1000));
      await world.api("STREAM.PURGE.S");
      await world.until("the index files are deleted", () => indexBytes(world) === 0);
      expect((await usage(world)).storage).toBe(0);
    });
  });

  test("only the local part of max_bytes is reserved, from the update that enables the tier on", async () => {
    const world = TierWorld.of(replicas, 1, { maxStore });
    await world.cluster.play(async () => {
      await world.create({ num_replicas: replicas, max_bytes: 90 * kib, metadata: {} });
      await world.publish(100);
      const other = { name: "T", num_replicas: replicas, max_bytes: 50 * kib };
      expect(await world.refusal("STREAM.CREATE.T", other)).toContain("insufficient storage");
      await world.update({ max_bytes: tib, metadata: local(40 * kib) });
      await world.api("STREAM.CREATE.T", other);
      expect((await usage(world)).reserved_storage).toBe(replicas * 90 * kib);
      const grown = { name: "S", subjects: ["s.>"], num_replicas: replicas, max_bytes: tib };
      const refusal = await world.refusal("STREAM.UPDATE.S", {
        ...grown,
        metadata: local(60 * kib),
      });
      expect(refusal).toContain("insufficient storage");
      await world.update({ metadata: { "midge.tier.local_age": "1s" } });
      await world.untilRemote(replicas);
      expect(await usage(world)).toMatchObject({
        storage: indexBytes(world),
        reserved_storage: replicas * 50 * kib,
      });
    });
  });

  test.each([local(tib), { "midge.tier.local_age": "7d" }])(
    "uploaded messages leave the disk early if %j exceeds the server's limit",
    async (metadata) => {
      const world = TierWorld.of(replicas, 1, { maxStore });
      await world.cluster.play(async () => {
        await world.create({ num_replicas: replicas, metadata });
        for (let round = 0; round < 6; round++) {
          await world.publish(200);
        }
        await world.cluster.pause(5000);
        expect(world.leader[1].tiering?.status.localBytes).toBeLessThan(0.8 * maxStore);
        // Another stream needs the space too.
        await world.api("STREAM.CREATE.T", { name: "T", subjects: ["t"], num_replicas: replicas });
        for (let round = 0; round < 30; round++) {
          const reply = await world.cluster.client(0).request("t", "x".repeat(3 * kib));
          expect(reply?.body).not.toContain("error");
          await world.cluster.pause(1500);
        }
        await world.expectMessages(numbers(1, 1200));
      });
    },
  );

  test("an outage fills the local limit, and publishing resumes after it", async () => {
    const world = TierWorld.of(replicas, 1, { maxStore });
    await world.cluster.play(async () => {
      await world.create({ num_replicas: replicas, max_bytes: tib });
      world.bucket.isDown = true;
      expect(await fill(world)).toBe(10023);
      expect((await usage(world)).storage).toBeGreaterThan(maxStore * replicas);
      world.bucket.isDown = false;
      await world.untilRemote(replicas);
      await world.publish(10);
      await world.expectMessages(numbers(1, world.published));
    });
  });

  test("an outage almost fills the disk, and publishing resumes after it", async () => {
    const world = TierWorld.of(replicas, 1, { maxStore: tib });
    await world.cluster.play(async () => {
      await world.create({ num_replicas: replicas });
      for (const at of world.cluster.alive) {
        world.cluster.machine(at).disk.capacity = 32 * kib * kib;
      }
      world.bucket.isDown = true;
      expect(await fill(world, () => "x".repeat(200 * kib))).toBe(10023);
      expect(world.published).toBeGreaterThan(30);
      world.bucket.isDown = false;
      await world.untilRemote(replicas);
      await world.publish(10);
      expect(world.leader[1].store.state.messages).toBe(world.published);
    });
  });

  test("uploads pause at the server's max_remote_bytes, and resume when there is room", async () => {
    const world = TierWorld.of(replicas, 1, tierOptions({ maxRemoteBytes: 100 * kib }));
    await world.cluster.play(async () => {
      await world.create({ num_replicas: replicas });
      await world.publish(600);
      await world.until("uploads pause", () => world.leader[1].tiering?.status.isAtLimit === true);
      const { metadata } = JSON.parse(await world.api("STREAM.INFO.S")).config;
      expect(metadata["midge.tier.status.upload_error"]).toContain("server's max_remote_bytes");
      const remoteBytes = Number(metadata["midge.tier.status.remote_bytes"]);
      expect(remoteBytes).toBeGreaterThan(80 * kib);
      expect(remoteBytes).toBeLessThan(110 * kib);
      await world.expectMessages(numbers(1, 600));
      await world.api("STREAM.PURGE.S", { seq: 450 });
      await world.untilRemote(replicas);
      await world.expectMessages(numbers(450, 600));
    });
  });
});

test("the remote limit counts the streams of other servers, until they are deleted", async () => {
  const world = TierWorld.of(3, 1, tierOptions({ maxRemoteBytes: 100 * kib }));
  await world.cluster.play(async () => {
    await world.create();
    await world.publish(200);
    await world.untilRemote(1);
    await world.api("STREAM.CREATE.T", { name: "T", subjects: ["t"], metadata: local(1) });
    const info = async (name: string) => JSON.parse(await world.api(`STREAM.INFO.${name}`));
    expect((await info("T")).cluster.leader).not.toBe((await info("S")).cluster.leader);
    await usage(world);
    await Promise.all(numbers(1, 350).map((n) => world.cluster.client(0).request("t", bodyOf(n))));
    await usage(world);
    expect((await info("T")).config.metadata["midge.tier.status.upload_error"]).toContain("paused");
    await world.api("STREAM.DELETE.S");
    await world.cluster.pause(20_000);
    expect((await info("T")).config.metadata["midge.tier.status.lag_messages"]).toBe("0");
  });
});

test("stream info reports the status without a download, and an update does not store it", async () => {
  const world = TierWorld.of(1);
  await world.cluster.play(async () => {
    await world.create();
    await world.publish(50);
    await world.untilRemote(1);
    const { config } = JSON.parse(await world.api("STREAM.INFO.S"));
    expect(config.metadata).toMatchObject({
      "midge.tier.status.local_bytes": "0",
      "midge.tier.status.remote_bytes": `${world.tiers[0]?.remoteBytes}`,
      "midge.tier.status.uploaded_seq": "50",
      "midge.tier.status.lag_messages": "0",
    });
    await world.api("STREAM.CREATE.S", config);
    expect(await world.api("STREAM.UPDATE.S", config)).not.toContain("midge.tier.status");
    const { jetStream } = world.cluster.options(0);
    world.cluster.reload(0, { jetStream: { ...jetStream, hasStatusInMetadata: false } });
    const info = await world.api("STREAM.INFO.S");
    expect(info).not.toContain("midge.tier.status");
    expect(JSON.parse(info).tiered_storage).toMatchObject({ local_bytes: 0, uploaded_seq: 50 });
    expect(world.downloads).toBe(0);
  });
});

test("new replicas of a stream that exceeds their servers' limit count only what they store", async () => {
  const world = TierWorld.of(3, 1, { maxStore });
  await world.cluster.play(async () => {
    await world.create({ max_bytes: tib });
    for (let round = 0; round < 3; round++) {
      await world.publish(250);
      await world.untilRemote(1);
    }
    await world.update({ num_replicas: 3 });
    await world.untilRemote(3);
    await usage(world);
    for (const at of world.cluster.alive) {
      expect(world.replicas.get(at)?.budget.room()).toBe(maxStore - indexBytes(world, [at]));
    }
  });
});
