// The last good copy of a tiered stream's messages is never deleted, whether it is on a replica or
// in the bucket.

import { describe, expect, test } from "bun:test";
import type { ObjectFault, ObjectRequest } from "../host/simulated-object-store.ts";
import { lead, succeeded } from "../streams/support/stored-files.ts";
import { copyDirectory } from "./store-copy.ts";
import { copies, fill, findings, loseAll, restart, tier } from "./tier-operator.ts";
import {
  bodyOf,
  inquiryMillis,
  keepNothing,
  numbers,
  TierWorld,
  tierOptions,
} from "./tier-world.ts";

const keepAll = { "midge.tier.local_bytes": "1GB" };
const deletionDelayMillis = 100_000;

function play(
  replicas: number,
  config: object,
  story: (world: TierWorld) => Promise<void>,
): Promise<void> {
  const world = TierWorld.of(replicas, 1, tierOptions({ deletionDelayMillis }));
  return world.cluster.play(async () => {
    await world.create({ num_replicas: replicas, ...config });
    for (let objects = 0; objects < 2; objects++) {
      await world.publish(10);
      await world.cluster.pause(3000);
    }
    await story(world);
  });
}

function keyWith(world: TierWorld, message: number): string {
  return world.objectsWith(bodyOf(message))[0] ?? "";
}

function isLocal(world: TierWorld, message: number): boolean {
  return world.cluster.alive.every((at) => world.hasLocally(at, bodyOf(message)));
}

function isObjectWrite({ method, key }: ObjectRequest): boolean {
  return method === "put" && key.includes("/objects/");
}

describe.each([1, 3])("with %i replicas", (replicas) => {
  test.each([
    ["is missing", (world: TierWorld) => world.bucket.objects.delete(keyWith(world, 1))],
    [
      "is cut short",
      (world: TierWorld) => world.bucket.objects.set(keyWith(world, 1), Uint8Array.of(1)),
    ],
    ["is gone with the whole bucket", (world: TierWorld) => world.bucket.objects.clear()],
  ])("local copies stay until an object that %s is uploaded again", (_, harm) =>
    play(replicas, { metadata: keepAll }, async (world) => {
      harm(world);
      world.bucket.onRequest = (request) => (isObjectWrite(request) ? "unavailable" : null);
      await world.update({ metadata: keepNothing });
      await world.cluster.pause(20_000);
      expect(isLocal(world, 1)).toBe(true);
      expect(await world.api("STREAM.INFO.S")).toContain("damaged_objects");
      world.bucket.onRequest = () => null;
      await world.untilRemote(replicas);
      await world.cluster.pause(3000);
      await loseAll(world);
      expect(await tier(world, "restore S")).toStartWith("0 ");
      await world.cluster.pause(5000);
      await world.expectMessages(numbers(1, 20));
    }),
  );

  test("local copies stay while no manifest can be written", () =>
    play(replicas, {}, async (world) => {
      world.bucket.onRequest = ({ method, key }) =>
        method === "put" && key.includes("/manifests/") ? "denied" : null;
      await world.publish(10);
      await world.cluster.pause(70_000);
      expect(world.objectsWith(bodyOf(30))).toHaveLength(1);
      expect(isLocal(world, 30)).toBe(true);
      expect(world.cluster.complaintsOf(0).join()).toContain("stay on the local disk");
      world.bucket.onRequest = () => null;
      await world.untilRemote(replicas);
    }));

  test("an erasure deletes the retired objects that contain the message at once", () =>
    play(replicas, {}, async (world) => {
      await world.api("STREAM.PURGE.S", { seq: 8 });
      await world.until("the object is rewritten", () => world.objectsWith(bodyOf(9)).length === 2);
      await world.cluster.pause(3000);
      await world.restartAll();
      await world.cluster.pause(inquiryMillis + 3000);
      expect(world.objectsWith(bodyOf(9))).toHaveLength(2);
      await world.api("STREAM.MSG.DELETE.S", { seq: 9 });
      await world.cluster.pause(replicas === 1 ? 0 : 2500);
      expect(world.objectsWith(bodyOf(9))).toEqual([]);
    }));

  test("objects that became unused just before a crash are retired", () =>
    play(replicas, {}, async (world) => {
      const { cluster, bucket } = world;
      await world.api("STREAM.MSG.DELETE.S", { seq: 1 });
      await cluster.pause(3000);
      bucket.isDown = true;
      await world.api("STREAM.PURGE.S");
      await world.restartAll();
      bucket.isDown = false;
      await cluster.pause(deletionDelayMillis / 2);
      expect(world.objectsWith(bodyOf(11))).toHaveLength(1);
      await world.until("it is deleted", () => world.objectKeys.length === 0, deletionDelayMillis);
    }));

  test("an erasure that a crash interrupts does not leave a retired object", () =>
    play(replicas, {}, async (world) => {
      await world.api("STREAM.PURGE.S", { seq: 10 });
      await world.until(
        "the object is rewritten",
        () => world.objectsWith(bodyOf(10)).length === 2,
      );
      await world.cluster.pause(3000);
      world.bucket.isDown = true;
      await world.refusal("STREAM.MSG.DELETE.S", { seq: 10 });
      await world.restartAll();
      world.bucket.isDown = false;
      await world.until("it is erased", () => world.objectsWith(bodyOf(10)).length === 0, 20_000);
    }));
});

test.each([
  ["missing", (world: TierWorld) => world.bucket.objects.delete(keyWith(world, 11))],
  ["corrupt", (world: TierWorld) => world.bucket.corrupt(keyWith(world, 11), 5)],
])("the background check finds a %s object, which is uploaded again", (_, harm) =>
  play(1, { metadata: keepAll }, async (world) => {
    const key = keyWith(world, 11);
    harm(world);
    const isReplaced = (): boolean =>
      !["", key].includes(keyWith(world, 11)) && !world.bucket.objects.has(key);
    await world.until("the object is replaced", isReplaced, 200_000);
    expect(world.cluster.complaintsOf(0).join()).toContain(`${key} is damaged`);
  }),
);

test("the background check reports an object that no replica has, until it is put back", () =>
  play(1, {}, async (world) => {
    const key = keyWith(world, 1);
    const bytes = world.bucket.objects.get(key) ?? new Uint8Array(0);
    world.bucket.objects.delete(key);
    await restart(world, 0);
    expect((await findings(world)).join()).toMatch(/error tier_damaged.*messages 1-10/);
    await fill(world, 1);
    world.bucket.objects.set(key, bytes);
    await world.cluster.pause(31_000);
    expect(await findings(world)).toEqual([]);
  }));

test("a missing page of the manifest is written again", () =>
  play(1, {}, async (world) => {
    world.bucket.objects.delete(world.bucket.keys("/page-")[0] ?? "");
    await world.cluster.pause(40_000);
    await loseAll(world);
    expect(await tier(world, "restore S")).toContain("20 messages");
  }));

test.each(["a reader", "the background check"])(
  "an object that %s misses is uploaded again from the only follower that has its messages",
  (finder) =>
    play(3, { metadata: keepAll }, async (world) => {
      const { cluster, bucket } = world;
      await lead(cluster, 0, "S");
      await world.api("STREAM.MSG.DELETE.S", { seq: 5, no_erase: true });
      await cluster.pause(500);
      cluster.kill(2);
      await world.update({ metadata: keepNothing });
      await world.untilRemote(2);
      await cluster.pause(finder === "a reader" ? 100_000 : 0);
      bucket.objects.delete(keyWith(world, 1));
      bucket.objects.delete(keyWith(world, 11));
      cluster.start(2);
      const wanted = numbers(1, 20).filter((number) => number !== 5);
      await (finder === "a reader" && world.expectMessages(wanted));
      await world.untilRemote(3);
      await world.expectMessages(wanted);
      const last = await world.api("STREAM.MSG.GET.S", { last_by_subj: "s.1" });
      expect(JSON.parse(last).message.seq).toBe(19);
    }),
);

test("a follower that catches up from a snapshot keeps its copy of a missing object's messages", () =>
  play(3, { metadata: keepAll }, async (world) => {
    const { cluster, bucket } = world;
    await lead(cluster, 0, "S");
    await cluster.stop(2);
    await world.update({ metadata: keepNothing });
    await world.publish(10);
    await world.untilRemote(2);
    // An erasure compacts the log.
    await world.api("STREAM.MSG.DELETE.S", { seq: 30 });
    await cluster.pause(15_000);
    bucket.objects.delete(keyWith(world, 1));
    bucket.onRequest = (request) => (isObjectWrite(request) ? "unavailable" : null);
    cluster.start(2);
    await cluster.pause(20_000);
    expect(world.replicas.get(2)?.store.tier?.firstLocalSequence).toBe(31);
    expect(world.hasLocally(2, bodyOf(1))).toBe(true);
    bucket.onRequest = () => null;
    await world.until("it is uploaded again", () => keyWith(world, 1) !== "", 100_000);
    await world.until("the follower deletes its copy", () => !world.hasLocally(2, bodyOf(1)));
    await world.expectMessages(numbers(1, 29));
  }));

test("a leader that has missed an erasure and caught up from a snapshot does not retire its object", () =>
  play(3, {}, async (world) => {
    const { cluster, bucket } = world;
    await lead(cluster, 0, "S");
    await cluster.stop(2);
    await world.publish(1);
    await cluster.pause(3000);
    bucket.isDown = true;
    // An erasure compacts the log.
    await world.api("STREAM.MSG.DELETE.S", { seq: 21 });
    await cluster.pause(15_000);
    cluster.start(2);
    await cluster.pause(5000);
    await lead(cluster, 2, "S");
    expect(world.objectsWith(bodyOf(21))).toHaveLength(1);
    bucket.isDown = false;
    await world.until("it is erased", () => world.objectsWith(bodyOf(21)).length === 0, 20_000);
  }));

test("a follower that alone cannot reach the bucket does not fill its disk", () =>
  play(3, {}, async (world) => {
    const { cluster, bucket } = world;
    await lead(cluster, 0, "S");
    bucket.onRequest = ({ from }) => (from === cluster.machine(2).address ? "unavailable" : null);
    for (let round = 0; round < 3; round++) {
      await world.publish(10);
      await cluster.pause(8000);
    }
    expect(world.hasLocally(2, bodyOf(21))).toBe(false);
  }));

test("a start with the wrong url deletes no local copy, and loses nothing", () =>
  play(1, {}, async (world) => {
    const { cluster } = world;
    await world.update({ metadata: keepAll });
    await world.publish(10);
    await cluster.pause(3000);
    await restart(world, 0, tierOptions({ prefix: "wrong/" }));
    await world.update({ metadata: keepNothing });
    await world.publish(10);
    await cluster.pause(20_000);
    expect(isLocal(world, 21) && isLocal(world, 40)).toBe(true);
    await restart(world, 0);
    await world.untilRemote(1);
    await world.expectMessages(numbers(1, 40));
  }));

describe("incomplete listings", () => {
  const hidden: readonly (readonly [string, (key: string, prefix: string) => boolean])[] = [
    ["the owners", (_, prefix) => prefix.endsWith("/manifests/")],
    ["the roots", (key) => key.includes("/root-")],
    ["all manifests", (key) => key.includes("/manifests/")],
  ];

  for (const deleter of [0, 1]) {
    test.each(hidden)(
      `server ${deleter} spares the objects of another copy if they lack %s`,
      (_, hides) =>
        play(1, {}, async (world) => {
          const { cluster, bucket } = world;
          cluster.start(1);
          await cluster.ask(1, "$JS.API.STREAM.NAMES", "", succeeded);
          expect(await tier(world, "restore S", 1)).toStartWith("0 ");
          await cluster.pause(1000);
          bucket.hidesEntry = hides;
          await cluster.ask(deleter, "$JS.API.STREAM.DELETE.S", "", succeeded);
          await cluster.pause(40_000);
          expect(world.objectKeys).toHaveLength(2);
          bucket.hidesEntry = () => false;
          await cluster.ask(1 - deleter, "$JS.API.STREAM.DELETE.S", "", succeeded);
          await world.until("the bucket is empty", () => bucket.objects.size === 0, 200_000);
        }),
    );
  }

  test("an old copy of a store deletes no newer object if they lack the root", () =>
    play(1, {}, async (world) => {
      const { cluster, bucket } = world;
      const putBack = copyDirectory(world);
      await fill(world, 1);
      const before = world.objectKeys;
      putBack();
      bucket.hidesEntry = (key) => key.includes("/root-");
      cluster.start(0);
      await cluster.pause(10_000);
      bucket.hidesEntry = () => false;
      await cluster.pause(2 * deletionDelayMillis);
      expect(world.objectKeys).toEqual(before);
      expect(await copies(world)).toHaveLength(2);
    }));
});

test("an unused object stays for deletion_delay, across restarts and clock steps", () =>
  play(1, {}, async (world) => {
    const { cluster } = world;
    await world.api("STREAM.PURGE.S", { seq: 11 });
    await cluster.pause(deletionDelayMillis / 2);
    expect(await world.api("STREAM.INFO.S")).toMatch(/retired_objects": ?"1"/);
    cluster.simulation.time.setWall(10 * deletionDelayMillis);
    await restart(world, 0);
    await cluster.pause(deletionDelayMillis / 4);
    expect(world.objectKeys).toHaveLength(2);
    await world.until(
      "it is deleted",
      () => world.objectKeys.length === 1,
      deletionDelayMillis / 2,
    );
  }));

test.each([
  ["rewritten", (world: TierWorld) => world.publish(2)],
  ["purged", (world: TierWorld) => world.api("STREAM.PURGE.S")],
])("an earlier copy of the store works after its objects were %s", (_, change) =>
  play(1, { max_msgs_per_subject: 1 }, async (world) => {
    const { cluster } = world;
    await cluster.stop(0);
    const putBack = copyDirectory(world);
    cluster.start(0);
    await world.api("STREAM.INFO.S");
    await change(world);
    await cluster.pause(45_000);
    await cluster.stop(0);
    putBack();
    cluster.start(0);
    await cluster.pause(2 * deletionDelayMillis);
    await world.expectMessages([18, 19, 20]);
  }),
);

test("failing deletions neither keep local copies nor pile up roots", () =>
  play(1, {}, async (world) => {
    const { cluster, bucket } = world;
    bucket.onRequest = ({ method }) => (method === "delete" ? "unavailable" : null);
    await fill(world, 2);
    const roots = bucket.keys("/root-").length;
    await cluster.pause(60_000);
    expect(bucket.keys("/root-").length).toBeLessThanOrEqual(roots + 2);
  }));

describe("a bucket that refuses deletions", () => {
  const lock = ({ method }: ObjectRequest): ObjectFault | null =>
    method === "delete" ? "denied" : null;
  const deletions = ({ bucket }: TierWorld): number => bucket.requests.filter(lock).length;

  test("delays neither uploads nor a restore, and is cleaned up when the lock ends", async () => {
    const world = TierWorld.of(1);
    const { cluster, bucket } = world;
    bucket.onRequest = lock;
    await cluster.play(async () => {
      await world.create();
      await fill(world, 2);
      await restart(world, 0);
      expect(await world.refusal("STREAM.MSG.DELETE.S", { seq: 1 })).toContain("is pending");
      expect(await findings(world)).toEqual([
        expect.stringMatching(/^warning .* refuses to delete 1 unused object/),
      ]);
      await fill(world, 1);
      const roots = bucket.keys("/root-").length;
      await cluster.pause(15_000);
      expect(bucket.keys("/root-").length).toBeLessThanOrEqual(roots + 1);
      bucket.onRequest = () => null;
      await world.untilSwept();
      expect(await findings(world)).toEqual([]);
      bucket.onRequest = lock;
      await loseAll(world);
      expect(await tier(world, "restore S")).toStartWith("0 ");
      await fill(world, 1);
      await world.expectMessages(numbers(2, 40));
    });
  });

  test("is asked to delete a stream at growing intervals, and keeps it whole until then", async () => {
    const world = TierWorld.of(1);
    const { cluster, bucket } = world;
    await cluster.play(async () => {
      await world.create();
      await fill(world, 2);
      const [keys, before] = [bucket.keys(), deletions(world)];
      bucket.onRequest = lock;
      await world.api("STREAM.DELETE.S");
      await cluster.pause(100_000);
      expect(deletions(world) - before).toBe(3);
      expect(bucket.keys()).toEqual(keys);
      bucket.onRequest = () => null;
      await world.until("the bucket is empty", () => bucket.objects.size === 0, 120_000);
    });
  });
});
