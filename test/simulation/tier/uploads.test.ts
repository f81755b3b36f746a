// A tiered stream uploads its messages once, drops its local copies, and reads them back, whatever
// overtakes an upload.

import { describe, expect, test } from "bun:test";
import { bodyOf, keepNothing, numbers, TierWorld, tierOptions } from "./tier-world.ts";

function isObjectPut({ method, key }: { method: string; key: string }): boolean {
  return method === "put" && key.includes("/objects/");
}

/** Resolves when the next upload of an object has begun. That upload takes two seconds. */
function duringUpload({ bucket }: TierWorld): Promise<void> {
  const { promise, resolve } = Promise.withResolvers<void>();
  bucket.latencyMillis = 2000;
  bucket.onRequest = (request) => {
    if (isObjectPut(request)) {
      resolve();
    }
    return null;
  };
  return promise.then(() => {
    bucket.latencyMillis = 10;
  });
}

describe.each([1, 3])("with %i replicas", (replicas) => {
  async function play(story: (world: TierWorld) => Promise<void>, config = {}): Promise<void> {
    const world = TierWorld.of(replicas);
    await world.cluster.play(async () => {
      await world.create({ num_replicas: replicas, ...config });
      await story(world);
    });
  }

  test("messages are uploaded once, leave the disks, and are read back after a restart", () =>
    play(async (world) => {
      for (let round = 0; round < 3; round++) {
        await world.publish(500);
        await world.untilRemote(replicas);
      }
      await world.until("the segments are deleted", () =>
        world.cluster.alive.every((at) => !world.hasLocally(at, bodyOf(1))),
      );
      expect(world.objectsWith(bodyOf(700))).toHaveLength(1);
      expect(world.bucket.requests.filter(isObjectPut)).toHaveLength(world.objectKeys.length);
      expect(world.leader[1].tiering?.status).toMatchObject({ lagMessages: 0, problem: null });
      await world.restartAll();
      await world.publish(10);
      expect(world.downloads).toBe(0);
      await world.expectMessages(numbers(1, 1510));
    }));

  test("tiered storage can be switched on for a stream that has messages", () =>
    play(
      async (world) => {
        await world.publish(1000);
        await world.api("STREAM.MSG.DELETE.S", { seq: 500, no_erase: true });
        await world.update({ metadata: keepNothing });
        await world.untilRemote(replicas);
        await world.expectMessages(numbers(1, 1000).filter((n) => n !== 500));
      },
      { metadata: {} },
    ));

  test("publishing continues during an outage, and the status shows the lag", () =>
    play(async (world) => {
      world.bucket.isDown = true;
      await world.publish(300);
      await world.cluster.pause(20_000);
      await world.publish(300);
      const status = world.leader[1].tiering?.status;
      expect(status).toMatchObject({ lagMessages: 600, uploads: 0, problem: expect.any(String) });
      expect(status?.lagBytes).toBe(world.leader[1].store.state.bytes);
      expect(status?.lagMillis).toBeGreaterThanOrEqual(20_000);
      expect(status?.failures).toBeLessThan(15);
      world.bucket.isDown = false;
      await world.untilRemote(replicas);
      await world.expectMessages(numbers(1, 600));
      await world.untilSwept();
    }));

  test.each([
    ["a part", { seq: 41 }, 41],
    ["all", {}, 101],
  ])("a purge of %s of the messages may overtake their upload", (_name, purge, first) =>
    play(async (world) => {
      const uploading = duringUpload(world);
      await world.publish(100);
      await uploading;
      await world.api("STREAM.PURGE.S", purge);
      await world.cluster.pause(3000);
      await world.publish(100);
      await world.untilRemote(replicas);
      await world.restartAll();
      await world.expectMessages(numbers(first, 200));
      await world.untilSwept();
    }),
  );

  test("an upload that a crash interrupts is repeated, and its object is deleted", () =>
    play(async (world) => {
      const uploading = duringUpload(world);
      await world.publish(100);
      await uploading;
      await world.restartAll();
      await world.untilRemote(replicas);
      await world.cluster.pause(3000);
      await world.untilSwept();
      await world.expectMessages(numbers(1, 100));
    }));

  test("a stream that is deleted during an upload does not affect a new one of its name", () =>
    play(async (world) => {
      const uploading = duringUpload(world);
      await world.publish(100);
      await uploading;
      await world.api("STREAM.DELETE.S");
      await world.create({ num_replicas: replicas });
      await world.publish(50);
      await world.cluster.pause(3000);
      await world.untilRemote(replicas);
      await world.expectMessages(numbers(101, 150));
    }));

  test("a sealed stream uploads its last messages", () =>
    play(async (world) => {
      await world.publish(10);
      await world.update({ sealed: true });
      await world.untilRemote(replicas);
      await world.expectMessages(numbers(1, 10));
    }));

  test("duplicates and the last message ID are known after a restart without the bucket", () =>
    play(async (world) => {
      await world.publish(100);
      await world.untilRemote(replicas);
      world.bucket.isDown = true;
      await world.restartAll();
      const send = async (header: string): Promise<string | undefined> =>
        (await world.cluster.client(0).request("s.0", "x", `${header}\r\n`))?.body;
      expect(await send("Nats-Msg-Id: id-7")).toContain('"seq":7,"duplicate": true');
      expect(await send("Nats-Expected-Last-Msg-Id: id-99")).toContain("wrong last msg ID: id-100");
      expect(await send("Nats-Expected-Last-Msg-Id: id-100")).toContain('"seq":101');
      expect(world.downloads).toBe(0);
    }));

  test("an erased message leaves the bucket", () =>
    play(async (world) => {
      await world.publish(100);
      await world.untilRemote(replicas);
      await world.api("STREAM.MSG.DELETE.S", { seq: 50 });
      if (replicas > 1) {
        await world.until("it is erased", () => world.objectsWith(bodyOf(50)).length === 0);
      }
      expect(world.objectsWith(bodyOf(50))).toEqual([]);
      await world.restartAll();
      await world.expectMessages(numbers(1, 100).filter((n) => n !== 50));
    }));

  test("a message that is erased during its upload leaves the bucket", () =>
    play(async (world) => {
      const uploading = duringUpload(world);
      await world.publish(100);
      await uploading;
      await world.cluster.client(0).request("$JS.API.STREAM.MSG.DELETE.S", '{"seq":50}');
      await world.untilRemote(replicas);
      await world.until("it is erased", () => world.objectsWith(bodyOf(50)).length === 0);
      await world.expectMessages(numbers(1, 100).filter((n) => n !== 50));
    }));

  test("an object is rewritten when most of its messages are removed", () =>
    play(async (world) => {
      await world.publish(90);
      await world.untilRemote(replicas);
      await world.api("STREAM.PURGE.S", { filter: "s.1" });
      await world.api("STREAM.PURGE.S", { filter: "s.2" });
      await world.until("it is rewritten", () => world.objectsWith(bodyOf(44)).length === 0);
      await world.expectMessages(numbers(1, 90).filter((n) => n % 3 === 0));
    }));

  test.each([
    ["source", { sources: [{ name: "O" }] }],
    ["mirror", { mirror: { name: "O" } }],
  ])("a stream with a %s continues after a restart without the bucket", async (_name, origin) => {
    const world = TierWorld.of(replicas);
    await world.cluster.play(async () => {
      await world.api("STREAM.CREATE.O", { name: "O", subjects: ["s.>"] });
      await world.create({ num_replicas: replicas, subjects: [], ...origin });
      const untilSourced = (): Promise<void> =>
        world.until("all is sourced", () =>
          [...world.replicas.values()].every(
            ({ store }) => store.state.messages >= world.published,
          ),
        );
      await world.publish(100);
      await untilSourced();
      await world.untilRemote(replicas);
      world.bucket.isDown = true;
      await world.restartAll();
      await world.publish(10);
      await untilSourced();
      world.bucket.isDown = false;
      await world.expectMessages(numbers(1, 110));
    });
  });
});

test("an erasure during an outage is reported as pending, and is finished after a restart", async () => {
  const world = TierWorld.of(1);
  await world.cluster.play(async () => {
    await world.create();
    await world.publish(100);
    await world.untilRemote(1);
    await world.cluster.pause(2000);
    world.bucket.isDown = true;
    const refusal = await world.refusal("STREAM.MSG.DELETE.S", { seq: 50 });
    expect(refusal).toContain("erasure from the object store is pending");
    await world.publish(1);
    expect(await world.refusal("STREAM.MSG.DELETE.S", { seq: 101 })).toBe("no error");
    await world.restartAll();
    world.bucket.isDown = false;
    await world.until("it is erased", () => world.objectsWith(bodyOf(50)).length === 0);
  });
});

test("a power failure does not take back a message that an object contains", async () => {
  for (let seed = 1; seed <= 4; seed++) {
    const world = TierWorld.of(1, seed, { syncIntervalMillis: 120_000 });
    const { cluster } = world;
    await cluster.play(async () => {
      await world.create();
      await cluster.pause(5000);
      // Slow syncs keep the manifest's own sync from covering these messages in time.
      cluster.limitSyncs(20_000);
      const uploading = duringUpload(world);
      await world.publish(100);
      await uploading;
      await world.restartAll();
      await world.expectMessages(numbers(1, 100));
    });
  }
});

test.each([1, 3])(
  "local_age applies after the clock has stepped back (%i replicas)",
  (replicas) => {
    const world = TierWorld.of(replicas);
    return world.cluster.play(async () => {
      await world.create({ num_replicas: replicas, metadata: { "midge.tier.local_age": "10s" } });
      await world.publish(10);
      world.cluster.simulation.time.setWall(-86_400_000);
      await world.cluster.pause(1000);
      await world.publish(10);
      await world.untilRemote(replicas);
    });
  },
);

test("followers do not keep local copies until the time of a leader whose clock is ahead", () => {
  const world = TierWorld.of(3);
  return world.cluster.play(async () => {
    await world.create({ num_replicas: 3, metadata: { "midge.tier.local_age": "10s" } });
    await world.until("a server uploads", () =>
      world.tiers.some(({ archive }) => archive !== null),
    );
    world.cluster.machine(world.leader[0]).wallOffsetMillis = 86_400_000;
    await world.cluster.pause(1000);
    await world.publish(10);
    await world.untilRemote(3);
  });
});

test("local_age and max_upload_delay decide when a few messages are uploaded", async () => {
  const world = TierWorld.of(1, 1, tierOptions({ maxUploadDelayMillis: 30_000 }));
  await world.cluster.play(async () => {
    await world.create({ metadata: { "midge.tier.local_age": "7d" } });
    await world.publish(5);
    await world.cluster.pause(29_000);
    expect(world.objectKeys).toHaveLength(0);
    await world.cluster.pause(2000);
    expect(world.objectKeys).toHaveLength(1);
    expect(world.hasLocally(0, bodyOf(1))).toBe(true);
    await world.update({ metadata: { "midge.tier.local_age": "5s" } });
    await world.publish(5);
    await world.cluster.pause(6000);
    expect(world.objectKeys).toHaveLength(2);
    await world.untilRemote(1);
  });
});

test("old small objects are merged", async () => {
  const world = TierWorld.of(1);
  await world.cluster.play(async () => {
    await world.create();
    for (let round = 0; round < 20; round++) {
      await world.publish(2);
      await world.untilRemote(1);
    }
    expect(world.objectKeys).toHaveLength(20);
  });
  const { time } = world.cluster.simulation;
  const later = time.monotonicMillis() + 3_700_000;
  await time.until(() => time.monotonicMillis() > later);
  await world.cluster.play(async () => {
    await world.publish(2);
    await world.until("16 objects are merged", () => world.objectKeys.length === 6);
    await world.restartAll();
    await world.expectMessages(numbers(1, 42));
  });
});

test("the IDs of more uploaded messages than the journal keeps of removed ones survive a restart", async () => {
  const world = TierWorld.of(1);
  await world.cluster.play(async () => {
    await world.create();
    await world.publish(1);
    const client = world.cluster.client(0);
    const headers = numbers(2, 70_000).map((n) => `NATS/1.0\r\nNats-Msg-Id: id-${n}\r\n\r\n`);
    client.write(
      headers.map((one) => `HPUB s.0 ${one.length} ${one.length}\r\n${one}\r\n`).join(""),
    );
    await world.until("all is stored", () => world.leader[1].store.state.messages === 70_000);
    await world.untilRemote(1);
    // A purge rewrites the journal.
    await world.api("STREAM.PURGE.S", { seq: 100 });
    await world.cluster.pause(2000);
    await world.restartAll();
    const reply = await client.request("s.0", "", "Nats-Msg-Id: id-100\r\n");
    expect(reply?.body).toContain('"seq":100,"duplicate": true');
  });
});

test("messages that the disk cannot read are uploaded later, and not left out", async () => {
  const world = TierWorld.of(1);
  await world.cluster.play(async () => {
    await world.create({ duplicate_window: 1e8 });
    world.bucket.isDown = true;
    await world.publish(1000);
    await world.cluster.pause(1000);
    await world.cluster.stop(0);
    world.cluster.start(0);
    const { disk } = world.cluster.machine(0);
    await world.until("the stream is open", () => world.replicas.size === 1);
    disk.fault = (action, path) => (action === "read" && path.endsWith(".log") ? "EIO" : null);
    world.bucket.isDown = false;
    await world.cluster.pause(15_000);
    expect(world.leader[1].tiering?.status.problem).toContain("cannot be read");
    disk.fault = () => null;
    await world.untilRemote(1);
    await world.expectMessages(numbers(1, 1000));
  });
});

test("while reads are refused, one failed upload stays in the bucket, and the reason is reported", async () => {
  const world = TierWorld.of(1);
  const { bucket, cluster } = world;
  await cluster.play(async () => {
    await world.create();
    await cluster.pause(2000);
    bucket.onRequest = ({ method }) => (/^get|^head/.test(method) ? "denied" : null);
    await world.publish(100);
    await cluster.pause(120_000);
    expect(bucket.requests.filter(isObjectPut)).toHaveLength(1);
    expect(world.leader[1].tiering?.status.problem).toContain("cannot be read back: 403");
    // With a right to list that names a prefix, S3 also refuses to read a key that does not exist.
    bucket.objects.delete(world.objectKeys[0] ?? "");
    bucket.onRequest = ({ method, key }) =>
      method === "head" && key.includes("/objects/") && !bucket.objects.has(key) ? "denied" : null;
    await world.untilRemote(1);
    await world.untilSwept();
    await world.expectMessages(numbers(1, 100));
  });
});
