// The bucket contains a current manifest of each tiered stream, and nothing that no stream needs.

import { describe, expect, test } from "bun:test";
import { copyDirectory } from "./store-copy.ts";
import { bodyOf, numbers, TierWorld, tierOptions } from "./tier-world.ts";

function untilEmpty(world: TierWorld): Promise<void> {
  return world.until("the bucket is empty", () => world.bucket.objects.size === 0, 120_000);
}

describe.each([1, 3])("with %i replicas", (replicas) => {
  async function play(story: (world: TierWorld) => Promise<void>): Promise<void> {
    const world = TierWorld.of(replicas);
    await world.cluster.play(async () => {
      await world.create({ num_replicas: replicas });
      await world.publish(10);
      await world.untilRemote(replicas);
      await story(world);
    });
  }

  test("a stream that is deleted during an outage leaves the bucket after a crash", () =>
    play(async (world) => {
      world.bucket.isDown = true;
      await world.api("STREAM.DELETE.S");
      await world.cluster.pause(2000);
      for (const at of world.cluster.alive) {
        world.cluster.losePower(at);
        world.cluster.start(at);
      }
      await world.create({ num_replicas: replicas });
      const [former = ""] = world.objectKeys;
      world.bucket.isDown = false;
      await world.publish(5);
      await world.untilRemote(replicas);
      const directory = former.slice(0, former.indexOf("objects/"));
      await world.until("the old stream is gone", () => world.bucket.keys(directory).length === 0);
      await world.expectMessages(numbers(11, 15));
    }));

  test("writes that arrive after their stream was deleted are deleted too", () =>
    play(async (world) => {
      const { bucket } = world;
      bucket.maxLateMillis = 1;
      bucket.onRequest = ({ method }) => (method === "put" ? "late" : null);
      await world.publish(5);
      await world.cluster.pause(2000);
      await world.api("STREAM.DELETE.S");
      await untilEmpty(world);
      await world.until("a write has arrived", () => bucket.objects.size > 0);
      await untilEmpty(world);
    }));

  test("after faults and a purge, one manifest and no object remain", () =>
    play(async (world) => {
      Object.assign(world.bucket, { faultOneIn: 3, timeoutMillis: 500, maxLateMillis: 5000 });
      for (let round = 0; round < 5; round++) {
        await world.publish(3);
        await world.cluster.pause(1500);
      }
      await world.restartAll();
      await world.api("STREAM.PURGE.S");
      world.bucket.faultOneIn = 0;
      await world.cluster.pause(6000);
      await world.until("only two files are left", () => world.bucket.objects.size === 2, 100_000);
      expect(world.bucket.keys().join()).toMatch(/\/present,.*\/root-/);
    }));
});

test.each(numbers(0, 7))(
  "a power loss during a deletion keeps the stream whole or deletes it all (seed %i)",
  async (seed) => {
    const world = TierWorld.of(1, seed);
    const { cluster } = world;
    await cluster.play(async () => {
      await world.create();
      await world.publish(10);
      await world.untilRemote(1);
      cluster.client(0).publish("$JS.API.STREAM.DELETE.S", "", "unused");
      while (!cluster.machine(0).disk.exists("/data/jetstream/.deletions")) {
        await cluster.pause(0.1);
      }
      cluster.losePower(0);
      cluster.start(0);
      if ((await world.api("STREAM.NAMES")).includes('"S"')) {
        await cluster.pause(40_000);
        await world.expectMessages(numbers(1, 10));
      } else {
        await untilEmpty(world);
      }
    });
  },
);

test("the objects of purged messages stay until the purge is synced", async () => {
  const world = TierWorld.of(1);
  const { cluster } = world;
  await cluster.play(async () => {
    await world.create();
    await world.publish(10);
    await world.untilRemote(1);
    const { disk } = cluster.machine(0);
    const keys = world.objectKeys;
    disk.hang();
    cluster.client(0).publish("$JS.API.STREAM.PURGE.S", "", "unused");
    await cluster.pause(4000);
    expect([world.leader[1].store.state.messages, world.objectKeys]).toEqual([0, keys]);
    disk.resume();
    await world.until("the objects are deleted", () => world.objectKeys.length === 0);
  });
});

test("a server without tiered_storage records a deletion for later", async () => {
  const world = TierWorld.of(1);
  const { cluster } = world;
  await cluster.play(async () => {
    await world.create();
    await world.publish(10);
    await world.untilRemote(1);
    await cluster.stop(0);
    cluster.start(0, { jetStream: { ...cluster.options(0).jetStream, tieredStorage: null } });
    await world.api("STREAM.DELETE.S");
    await cluster.stop(0);
    cluster.start(0);
    await untilEmpty(world);
  });
});

test("scaling down deletes no object, and a deletion reaches a replica that was down", async () => {
  const world = TierWorld.of(3);
  const { cluster } = world;
  await cluster.play(async () => {
    await world.create({ num_replicas: 3 });
    await world.publish(10);
    await world.untilRemote(3);
    await world.update({ num_replicas: 1 });
    await world.untilRemote(1);
    await cluster.pause(5000);
    await world.expectMessages(numbers(1, 10));
    const [at] = world.leader;
    cluster.kill(at);
    await cluster.pause(5000);
    await world.api("STREAM.DELETE.S");
    cluster.start(at);
    await untilEmpty(world);
  });
});

test("an upload rewrites one page of the manifest, however many objects there are", async () => {
  const world = TierWorld.of(1, 1, tierOptions({ maxUploadDelayMillis: 100 }));
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await world.create();
    while ((world.tiers[0]?.objects.length ?? 0) < 520) {
      await world.publish(1);
      await cluster.pause(250);
    }
    await cluster.pause(2000);
    expect(bucket.keys("/page-")).toHaveLength(3);
    bucket.requests.length = 0;
    await world.publish(1);
    await cluster.pause(2000);
    const writes = bucket.requests.filter(({ method }) => method === "put");
    expect(writes.filter(({ key }) => key.includes("/page-"))).toHaveLength(1);
    expect(writes.reduce((sum, { bytes }) => sum + bytes, 0)).toBeLessThan(5000);
  });
});

test("a server that starts from an old copy of its directory deletes no newer object", async () => {
  const world = TierWorld.of(1);
  const { cluster } = world;
  await cluster.play(async () => {
    await world.create();
    await world.publish(5);
    await world.untilRemote(1);
    await cluster.stop(0);
    const putBack = copyDirectory(world);
    cluster.start(0);
    await world.publish(5);
    await world.untilRemote(1);
    await cluster.pause(2000);
    const before = world.objectKeys;
    putBack();
    cluster.start(0);
    await cluster.pause(100_000);
    await world.expectMessages(numbers(1, 5));
    expect(world.objectKeys).toEqual(before);
    expect(JSON.parse(await world.api("STREAM.TIER.LIST")).streams).toHaveLength(2);
  });
});

test.each([
  ["has written its manifest", false],
  ["has not written its manifest yet", true],
])(
  "a copied directory with a backlog spares the objects of an original that %s",
  async (_, isEarly) => {
    const world = TierWorld.of(1);
    const { cluster, bucket } = world;
    await cluster.play(async () => {
      await world.create();
      await world.publish(5);
      cluster.kill(0);
      const putBack = copyDirectory(world);
      const isRefused = ({ method, key }: { method: string; key: string }): boolean =>
        isEarly && method === "put" && key.includes("/manifests/");
      bucket.onRequest = (request) => (isRefused(request) ? "unavailable" : null);
      cluster.start(0);
      await world.api("STREAM.INFO.S");
      await world.publish(5);
      await world.until("all is uploaded", () => world.tiers[0]?.uploadedSequence === 10);
      await cluster.pause(2000);
      const original = new Map(world.objectKeys.map((key) => [key, bucket.objects.get(key)]));
      putBack();
      bucket.onRequest = () => null;
      cluster.start(0);
      await cluster.pause(100_000);
      await world.untilRemote(1);
      await world.expectMessages(numbers(1, 5));
      for (const [key, bytes] of original) {
        expect(bucket.objects.get(key)).toBe(bytes);
      }
    });
  },
);

test("a stream uploads nothing while the bucket lacks all of its earlier objects", async () => {
  const world = TierWorld.of(1);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await world.create();
    await world.publish(5);
    await world.untilRemote(1);
    await cluster.stop(0);
    // This is how the bucket looks under a mistyped prefix.
    const elsewhere = new Map(bucket.objects);
    bucket.objects.clear();
    cluster.start(0);
    await world.api("STREAM.INFO.S");
    await world.publish(5);
    await cluster.pause(40_000);
    expect(bucket.objects.size).toBe(0);
    expect(await world.api("STREAM.INFO.S")).toContain("earlier objects are not in s3://bucket/p");
    for (const [key, bytes] of elsewhere) {
      bucket.objects.set(key, bytes);
    }
    await world.untilRemote(1);
    await world.expectMessages(numbers(1, 10));
    await cluster.stop(0);
    bucket.objects.clear();
    cluster.start(0);
    await world.api("STREAM.PURGE.S");
    await world.publish(5);
    await world.untilRemote(1);
    await world.expectMessages(numbers(11, 15));
  });
});

test("a server that starts from an old copy of its directory keeps the replacement of an object", async () => {
  const world = TierWorld.of(1);
  const { cluster } = world;
  await cluster.play(async () => {
    await world.create();
    await world.publish(5);
    await world.untilRemote(1);
    await cluster.pause(2000);
    // A snapshot of the running server's disk has the same epoch as the bucket.
    const putBack = copyDirectory(world);
    await world.api("STREAM.MSG.DELETE.S", { seq: 1 });
    putBack();
    cluster.start(0);
    await cluster.pause(100_000);
    expect(world.objectsWith(bodyOf(2))).toHaveLength(1);
    await world.api("STREAM.DELETE.S");
    await world.api("STREAM.TIER.RESTORE.S");
    await world.expectMessages(numbers(2, 5));
  });
});

test("a stream that continues as a new owner uploads nothing before it has a manifest", async () => {
  const world = TierWorld.of(1);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await world.create();
    await world.publish(5);
    await world.untilRemote(1);
    await cluster.pause(2000);
    const putBack = copyDirectory(world);
    await world.publish(5);
    await world.untilRemote(1);
    await cluster.pause(2000);
    const before = world.objectKeys;
    bucket.onRequest = ({ method, key }) =>
      method === "put" && key.includes("/root-") ? "unavailable" : null;
    putBack();
    cluster.start(0);
    await cluster.pause(2000);
    await world.publish(5);
    await cluster.pause(10_000);
    // The other copy would take such an object for a leftover, and delete it.
    expect(world.objectKeys).toEqual(before);
    bucket.onRequest = () => null;
    await world.untilRemote(1);
  });
});

test("an old copy of a directory deletes no newer object after it has reused their sequences", async () => {
  const world = TierWorld.of(1);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await world.create();
    await world.publish(5);
    await world.untilRemote(1);
    await cluster.pause(2000);
    const putBack = copyDirectory(world);
    await world.publish(5);
    await world.untilRemote(1);
    await cluster.pause(2000);
    putBack();
    bucket.isDown = true;
    cluster.start(0);
    await world.api("STREAM.INFO.S");
    await world.publish(10);
    await world.restartAll();
    bucket.isDown = false;
    await world.untilRemote(1);
    await cluster.pause(40_000);
    expect(world.objectsWith(bodyOf(6))).toHaveLength(1);
  });
});

test("a server leaves the manifest to a copy that started at the same time and wrote it first", async () => {
  const world = TierWorld.of(1);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await world.create();
    await world.publish(5);
    await world.untilRemote(1);
    await cluster.pause(2000);
    await cluster.stop(0);
    const putBack = copyDirectory(world);
    const before = new Map(bucket.objects);
    cluster.start(0);
    await cluster.pause(2000);
    const ofOther = [...bucket.objects].filter(
      ([key]) => !before.has(key) && !key.endsWith("/claim"),
    );
    putBack();
    const replace = (removed: readonly string[], added: Iterable<[string, Uint8Array]>): void => {
      for (const key of removed) {
        bucket.objects.delete(key);
      }
      for (const [key, bytes] of added) {
        bucket.objects.set(key, bytes);
      }
    };
    replace(bucket.keys(), before);
    // The other server's files appear after this server has read the root, when it lists all of the
    // owner's files.
    bucket.onRequest = ({ method, key }) => {
      if (method === "list" && /\/manifests\/\w+\/$/.test(key)) {
        replace(bucket.keys("/manifests/"), ofOther);
        bucket.onRequest = () => null;
      }
      return null;
    };
    cluster.start(0);
    await cluster.pause(100_000);
    expect(ofOther).toHaveLength(2);
    expect(bucket.keys()).toEqual(expect.arrayContaining(ofOther.map(([key]) => key)));
    expect(JSON.parse(await world.api("STREAM.TIER.LIST")).streams).toHaveLength(2);
    await world.expectMessages(numbers(1, 5));
  });
});
