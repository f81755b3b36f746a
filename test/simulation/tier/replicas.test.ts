// Replicas of a tiered stream share its objects. Snapshots, repairs, scaling and moves copy no
// uploaded message.

import { expect, test } from "bun:test";
import { MessageView } from "../../../src/jetstream/store/message-view.ts";
import { attemptRead } from "../../../src/jetstream/store/unreadable.ts";
import { filesOf, filesWith, lead, overwrite, succeeded } from "../streams/support/stored-files.ts";
import { StreamCluster } from "../streams/support/stream-cluster.ts";
import { bodyOf, numbers, TierWorld, tierOptions } from "./tier-world.ts";

function expectNoDivergence(world: TierWorld): void {
  for (const { store } of world.replicas.values()) {
    expect(store.lost).toBeNull();
    expect(store.integrity?.counts.divergentMessages).toBe(0);
  }
}

test("a stream is scaled from one replica to three and back without a download", async () => {
  const world = TierWorld.of(3);
  const { cluster } = world;
  await cluster.play(async () => {
    await world.create();
    for (let round = 0; round < 3; round++) {
      await world.publish(100);
      await world.untilRemote(1);
    }
    await world.api("STREAM.PURGE.S", { seq: 11 });
    await world.api("STREAM.MSG.DELETE.S", { seq: 150, no_erase: true });
    const [former] = world.leader;
    await world.update({ num_replicas: 3 });
    await world.untilRemote(3);
    await cluster.pause(45_000);
    expectNoDivergence(world);
    const other = (former + 1) % 3;
    expect(world.hasLocally(other, bodyOf(20))).toBe(false);
    await world.restartAll();
    await lead(cluster, other, "S");
    const send = async (header: string): Promise<string | undefined> =>
      (await cluster.client(0).request("s.0", "x", `${header}\r\n`))?.body;
    expect(await send("Nats-Msg-Id: id-20")).toContain('"duplicate": true');
    expect(await send("Nats-Expected-Last-Msg-Id: x")).toContain("wrong last msg ID: id-300");
    await world.publish(50);
    await world.update({ num_replicas: 1 });
    await world.untilRemote(1);
    await world.publish(50);
    await world.untilRemote(1);
    expect(world.downloads).toBe(0);
    await world.expectMessages(numbers(11, 400).filter((n) => n !== 150));
    await world.untilSwept();
  });
});

test.each(["kill", "wipe"] as const)(
  "after a %s, a replica learns of the uploads, rewrites and removals that it missed",
  async (fault) => {
    const world = TierWorld.of(3);
    const { cluster } = world;
    await cluster.play(async () => {
      await world.create({ num_replicas: 3 });
      await lead(cluster, 0, "S");
      await world.publish(100);
      await world.untilRemote(3);
      await world.publish(20);
      cluster[fault](2);
      await world.publish(80);
      await world.untilRemote(2);
      // An erasure compacts the log, so the replica needs a snapshot.
      await world.api("STREAM.MSG.DELETE.S", { seq: 50 });
      await world.api("STREAM.MSG.DELETE.S", { seq: 110, no_erase: true });
      await world.until("it is erased", () => world.objectsWith(bodyOf(50)).length === 0);
      await cluster.pause(10_000);
      world.bucket.isDown = true;
      await world.api("STREAM.MSG.DELETE.S", { seq: 160 });
      await world.publish(10);
      await cluster.pause(10_000);
      cluster.start(2);
      await world.until(
        "it has caught up",
        () => world.replicas.get(2)?.store.state.messages === 207,
      );
      // A wiped server is a new member, which cannot lead before its membership change is complete.
      await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", (reply) =>
        reply.body.includes('"desired"') ? null : succeeded(reply),
      );
      await lead(cluster, 2, "S");
      world.bucket.isDown = false;
      await world.until("it is erased", () => world.objectsWith(bodyOf(160)).length === 0);
      await world.expectMessages(numbers(1, 210).filter((n) => ![50, 110, 160].includes(n)));
      await world.untilSwept();
      expectNoDivergence(world);
    });
  },
);

test("a leader that is cut off cannot commit its upload, and its object is deleted", async () => {
  const world = TierWorld.of(3);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await world.create({ num_replicas: 3 });
    await lead(cluster, 2, "S");
    const { promise: isCutOff, resolve } = Promise.withResolvers<void>();
    bucket.onRequest = ({ method, key, from }) => {
      if (method === "put" && key.includes("/objects/") && from === cluster.machine(2).address) {
        cluster.cutOff(2);
        resolve();
      }
      return null;
    };
    await world.publish(100);
    await isCutOff;
    bucket.onRequest = () => null;
    await world.publish(100);
    await cluster.pause(5000);
    cluster.simulation.network.healAll();
    await world.untilRemote(3);
    await world.untilSwept();
    await world.expectMessages(numbers(1, 200));
  });
});

test("a leader does not upload a range without the messages that it has lost", async () => {
  const world = TierWorld.of(3);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await world.create({ num_replicas: 3 });
    bucket.isDown = true;
    await world.publish(100);
    await cluster.pause(1000);
    world.leader[1].store.integrity?.discard(50);
    bucket.isDown = false;
    await world.untilRemote(3);
    await world.expectMessages(numbers(1, 100));
    expectNoDivergence(world);
  });
});

test("a stream moves to another cluster without a download", async () => {
  const regions = ["A", "A", "A", "B", "B", "B"];
  const world = new TierWorld(new StreamCluster(1, numbers(0, 5), tierOptions(), regions));
  const { cluster } = world;
  await cluster.play(async () => {
    await world.create({ num_replicas: 3, placement: { cluster: "A" } });
    await world.publish(200);
    await world.untilRemote(3);
    await world.update({ placement: { cluster: "B" } });
    await world.until("it has moved", () => [...world.replicas.keys()].join() === "3,4,5");
    await world.publish(10);
    await world.untilRemote(3);
    await world.untilSwept();
    expect(world.downloads).toBe(0);
    await cluster.ask(3, "$JS.API.STREAM.INFO.S", "", succeeded);
    await world.expectMessages(numbers(1, 210));
  });
});

test("a replica whose server has another encryption key keeps its local copy", async () => {
  const cluster = new StreamCluster(1, [0, 1], { ...tierOptions(), key: "shared" });
  const world = new TierWorld(cluster);
  cluster.start(2);
  await cluster.play(async () => {
    await world.create({ num_replicas: 3 });
    await lead(cluster, 0, "S");
    await world.until("the archive exists", () => world.tiers[0]?.archive !== null);
    cluster.wipe(2);
    cluster.start(2, { jetStream: { ...cluster.options(2).jetStream, key: "other" } });
    await cluster.pause(5000);
    await world.publish(100);
    await world.until("the leader has no local copy", () => world.tiers[0]?.localBytes === 0);
    await lead(cluster, 2, "S");
    await world.expectMessages(numbers(1, 100));
    expect(world.downloads).toBe(0);
    expect(world.leader[1].tiering?.status.problem).toContain("key");
  });
});

test("a replica whose files are from before an upload catches up with it", async () => {
  const world = TierWorld.of(3);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await world.create({ num_replicas: 3 });
    await lead(cluster, 0, "S");
    bucket.isDown = true;
    await world.publish(100);
    await cluster.pause(1000);
    await cluster.stop(2);
    const earlier = filesOf(cluster, 2, /\/S\/messages\//);
    cluster.start(2);
    bucket.isDown = false;
    await world.untilRemote(3);
    await cluster.pause(20_000);
    await cluster.stop(2);
    for (const path of filesOf(cluster, 2, /\/S\/messages\//).keys()) {
      overwrite(cluster, 2, path, null);
    }
    for (const [path, bytes] of earlier) {
      overwrite(cluster, 2, path, bytes);
    }
    cluster.start(2);
    await world.untilRemote(3);
    await world.untilSwept();
  });
});

test("a snapshot continues with the objects that are uploaded while it is sent", async () => {
  const world = TierWorld.of(3);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await world.create({ num_replicas: 3 });
    await lead(cluster, 0, "S");
    cluster.kill(2);
    bucket.isDown = true;
    for (let round = 0; round < 6; round++) {
      await world.publish(500);
    }
    // An erasure compacts the log, so the replica needs a snapshot.
    await world.api("STREAM.MSG.DELETE.S", { seq: 1 });
    await cluster.pause(10_000);
    cluster.delayFrom(0, 2, 500);
    cluster.start(2);
    const received = (): number => world.replicas.get(2)?.store.state.messages ?? 0;
    await world.until("the snapshot has begun", () => received() > 0);
    bucket.isDown = false;
    // A new uploader has no backoff.
    world.leader[1].tiering?.stop();
    world.replicas.get(0)?.tiering?.start();
    await world.until(
      "the leader has no local copy",
      () => world.leader[1].store.tier?.localBytes === 0,
    );
    expect(received()).toBeLessThan(2999);
    await world.untilRemote(3);
    await world.untilSwept();
    expect(world.downloads).toBe(0);
    await lead(cluster, 2, "S");
    await world.expectMessages(numbers(2, 3000));
    expectNoDivergence(world);
  });
});

const catalogFiles = /\/tier\/catalog/;

/**
 * Leaves a replicated stream with three objects, ten messages that are not uploaded, and a log that
 * no longer has its first entries.
 */
async function fillAndCompact(world: TierWorld): Promise<void> {
  await world.create({ num_replicas: 3 });
  for (let round = 0; round < 3; round++) {
    await world.publish(30);
    await world.untilRemote(3);
  }
  // An erasure compacts the log.
  await world.api("STREAM.MSG.DELETE.S", { seq: 1 });
  await world.cluster.pause(10_000);
  world.bucket.isDown = true;
  await world.publish(10);
}

test.each([
  ["missing", () => null],
  ["damaged", (bytes: Uint8Array) => bytes.map((byte) => byte ^ 1)],
  ["cut short", (bytes: Uint8Array) => bytes.subarray(0, bytes.length / 2)],
])("a replica whose catalog files are both %s is rebuilt from its peers", async (_how, harm) => {
  const world = TierWorld.of(3);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await fillAndCompact(world);
    await cluster.stop(2);
    for (const [path, bytes] of filesOf(cluster, 2, catalogFiles)) {
      overwrite(cluster, 2, path, harm(bytes));
    }
    cluster.start(2);
    await world.until("it is rebuilt", () => world.replicas.get(2)?.store.state.messages === 99);
    expect(cluster.complaintsOf(2).join()).toContain("rebuilt from its peers");
    await lead(cluster, 2, "S");
    bucket.isDown = false;
    await world.untilRemote(3);
    await world.untilSwept();
    await world.expectMessages(numbers(2, 100));
    expectNoDivergence(world);
  });
});

test("if all replicas lose their catalogs, the objects and the other messages are kept", async () => {
  const world = TierWorld.of(3);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await fillAndCompact(world);
    await cluster.pause(1000);
    const before = bucket.keys("");
    for (const at of [0, 1, 2]) {
      await cluster.stop(at);
      for (const path of filesOf(cluster, at, catalogFiles).keys()) {
        overwrite(cluster, at, path, null);
      }
    }
    bucket.isDown = false;
    for (const at of [0, 1, 2]) {
      cluster.start(at);
    }
    await cluster.pause(60_000);
    expect(await cluster.client(0).request("s.0", "x")).not.toMatchObject({
      body: expect.stringMatching(/"seq": ?[1-9]/),
    });
    expect(bucket.keys("")).toEqual(before);
    expect(filesWith(cluster, 0, bodyOf(100)).join()).toContain("/messages.damaged/");
    // The stream can be replaced by the bucket's copy.
    await world.api("STREAM.DELETE.S");
    await cluster.pause(5000);
    await world.api("STREAM.TIER.RESTORE.S");
    await world.untilRemote(3);
    await cluster.pause(5000);
    await world.expectMessages(numbers(2, 90));
  });
});

test("a follower reports a missing object as damaged only if it is up to date", async () => {
  const world = TierWorld.of(3);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await world.create({ num_replicas: 3 });
    await lead(cluster, 0, "S");
    await world.publish(30);
    await world.untilRemote(3);
    const store = world.replicas.get(2)?.store;
    const damageAfterReads = async (): Promise<number | undefined> => {
      for (let reads = 0; reads < 20; reads++) {
        expect(attemptRead(() => store?.read(5, new MessageView()))).toBe("unavailable");
        await cluster.pause(500);
      }
      return store?.tier?.reads.damaged.length;
    };
    cluster.cutOff(2);
    await world.api("STREAM.MSG.DELETE.S", { seq: 1 });
    await world.until("it is erased", () => world.objectsWith(bodyOf(1)).length === 0);
    expect(await damageAfterReads()).toBe(0);
    cluster.simulation.network.healAll();
    await world.untilSwept();
    for (const key of world.objectKeys) {
      bucket.objects.delete(key);
    }
    expect(await damageAfterReads()).toBe(1);
  });
});

test("a follower that cannot reach the bucket leaves direct gets to the others", async () => {
  const world = TierWorld.of(3);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await world.create({ num_replicas: 3, allow_direct: true });
    await lead(cluster, 0, "S");
    await world.publish(30);
    await world.untilRemote(3);
    await cluster.pause(2000);
    const { address } = cluster.machine(2);
    const get = async (): Promise<string | undefined> =>
      (await cluster.client(2).request("$JS.API.DIRECT.GET.S", '{"seq":5}', "", 5000))?.body;
    bucket.onRequest = ({ from }) => (from === address ? "unavailable" : null);
    expect(await get()).toBe("");
    expect(await get()).toBe(bodyOf(5));
    bucket.onRequest = () => null;
    await cluster.pause(35_000);
    expect(await get()).toBe(bodyOf(5));
    expect(world.replicas.get(2)?.store.tier?.reads.downloads).toBe(1);
  });
});
