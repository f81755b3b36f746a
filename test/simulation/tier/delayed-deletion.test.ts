// The objects of a deleted stream, or of one that has left tiered storage, stay in the bucket for
// `deletion_delay`. Meanwhile they neither revive the stream nor delay an erasure.

import { describe, expect, test } from "bun:test";
import { startCopy } from "./store-copy.ts";
import { copies, fill, loseAll, restart, tier } from "./tier-operator.ts";
import { bodyOf, inquiryMillis, numbers, TierWorld, tierOptions } from "./tier-world.ts";

const delayMillis = 60_000;
const options = tierOptions({ deletionDelayMillis: delayMillis });

/** The stream has two objects with ten messages each. */
async function uploaded(servers: number): Promise<TierWorld> {
  const world = TierWorld.of(servers, 1, options);
  await world.cluster.play(async () => {
    await world.create({ num_replicas: servers });
    await fill(world, 2, servers);
  });
  return world;
}

async function deleteStream(world: TierWorld): Promise<void> {
  await world.api("STREAM.DELETE.S");
  await world.until("the copy is marked", () => world.bucket.keys("/deleted-").length > 0);
}

function untilEmpty(world: TierWorld, maxMillis: number): Promise<void> {
  return world.until("the bucket is empty", () => world.bucket.objects.size === 0, maxMillis);
}

async function onlyCopy(world: TierWorld): Promise<string> {
  const listed = await copies(world);
  expect(listed).toHaveLength(1);
  return listed[0]?.copy ?? "";
}

describe.each([1, 3])("with %i servers", (servers) => {
  async function play(story: (world: TierWorld) => Promise<void>): Promise<void> {
    const world = await uploaded(servers);
    await world.cluster.play(() => story(world));
  }

  test.each(["stop", "losePower"] as const)(
    "a deleted stream stays for the delay, across a clock step and a %s with downtime",
    (ending) =>
      play(async (world) => {
        const { cluster } = world;
        const [objects, { alive }] = [world.objectKeys, cluster];
        await world.api("STREAM.DELETE.S");
        await cluster.pause(0.7 * delayMillis);
        await Promise.all(alive.map((at) => cluster[ending](at)));
        cluster.simulation.time.setWall(100 * delayMillis);
        await cluster.pause(delayMillis);
        for (const at of alive) {
          cluster.start(at);
        }
        await cluster.pause(0.25 * delayMillis);
        expect(world.objectKeys).toEqual(objects);
        await untilEmpty(world, 0.5 * delayMillis);
      }),
  );

  test("a deleted stream is listed, and leaves the bucket at once when it is released", () =>
    play(async (world) => {
      await deleteStream(world);
      expect(await tier(world, "list")).toMatch(/\nS .* 20 .* \(deleted\)\n$/);
      expect(await tier(world, `release S --copy ${await onlyCopy(world)}`)).toStartWith("0 ");
      await untilEmpty(world, 2000);
      await world.cluster.pause(2 * delayMillis);
      const complaints = world.cluster.alive.flatMap((at) => world.cluster.complaintsOf(at));
      expect(complaints.join()).not.toContain("bucket");
    }));

  test("a deleted stream leaves a full bucket when its release is forced", () =>
    play(async (world) => {
      const copy = await onlyCopy(world);
      world.bucket.onRequest = ({ method }) => (method === "put" ? "denied" : null);
      await world.api("STREAM.DELETE.S");
      for (const at of world.cluster.alive) {
        await restart(world, at);
      }
      expect(await tier(world, `release S --copy ${copy}`)).toMatch(/^1 .*--force/);
      expect(await tier(world, `release S --copy ${copy} --force`)).toStartWith("0 ");
      await untilEmpty(world, 2000);
    }));

  test("new servers restore a deleted stream only if its copy is named", () =>
    play(async (world) => {
      await deleteStream(world);
      await loseAll(world);
      const copy = await onlyCopy(world);
      expect(await tier(world, "restore --all")).toMatch(/^1 .*except deleted ones/);
      for (const words of ["restore S", "restore S --latest"]) {
        expect(await tier(world, words)).toMatch(new RegExp(`^1 .*was deleted.*${copy}`));
      }
      expect(await tier(world, `restore S --copy ${copy}`)).toStartWith("0 ");
      await world.expectMessages(numbers(1, 20));
    }));

  test("a stream that is restored during the delay outlasts it", () =>
    play(async (world) => {
      await deleteStream(world);
      expect(await tier(world, `restore S --copy ${await onlyCopy(world)}`)).toStartWith("0 ");
      await world.cluster.pause(1.5 * delayMillis);
      expect((await copies(world)).map(({ deleted }) => deleted)).toEqual([undefined]);
      await world.expectMessages(numbers(1, 20));
    }));

  test("successors of the same name are unaffected, and the last one is restored", () =>
    play(async (world) => {
      for (let round = 0; round < 3; round++) {
        await world.api("STREAM.DELETE.S");
        await world.create({ num_replicas: servers });
        await fill(world, 1, servers);
        expect(await world.api("STREAM.INFO.S")).not.toContain("other_copies");
      }
      expect(await tier(world, "restore --all")).toMatch(/^0 S exists already/);
      await loseAll(world);
      expect(await tier(world, "restore --all")).toStartWith("0 ");
      await world.expectMessages(numbers(41, 50));
    }));

  describe.each(["stop", "losePower"] as const)("an original after %s", (ending) => {
    test.each([
      ["at once", 0],
      ["later", 2 * inquiryMillis],
    ])("keeps a stream that is deleted on a copy %s", async (_, millis) => {
      const original = await uploaded(servers);
      const { alive } = original.cluster;
      await original.cluster.play(async () => {
        await Promise.all(alive.map((at) => original.cluster[ending](at)));
      });
      const copy = startCopy(original, alive, options);
      await copy.cluster.play(async () => {
        await copy.cluster.pause(millis);
        await deleteStream(copy);
        for (const at of alive) {
          original.cluster.start(at);
        }
        await copy.cluster.pause(delayMillis + 2 * inquiryMillis);
      });
      await original.cluster.play(async () => {
        await original.expectMessages(numbers(1, 20));
        await loseAll(original);
        expect(await tier(original, "restore --all")).toStartWith("0 ");
        await original.expectMessages(numbers(1, 20));
      });
    });
  });

  test.each([
    ["has not begun", [5], (): boolean => true],
    ["has emptied an object", [15, ...numbers(1, 10)], (): boolean => true],
    ["is not in the manifest", [5], (key: string): boolean => key.includes("/manifests/")],
    ["has not deleted the object", [5], (_: string, method: string) => method === "delete"],
  ])("an erasure that %s does not wait with its deleted stream", (_, erased, fails) =>
    play(async (world) => {
      const { bucket, cluster } = world;
      bucket.onRequest = ({ key, method }) => (fails(key, method) ? "unavailable" : null);
      for (const seq of erased) {
        await world.refusal("STREAM.MSG.DELETE.S", { seq });
      }
      await cluster.pause(2000);
      await world.api("STREAM.DELETE.S");
      for (const at of cluster.alive) {
        await restart(world, at);
      }
      expect(world.objectsWith(bodyOf(5))).not.toEqual([]);
      bucket.onRequest = () => null;
      const isErased = (): boolean =>
        erased.every((n) => world.objectsWith(bodyOf(n)).length === 0);
      await world.until("the messages are erased", isErased, 2.5 * inquiryMillis);
      expect(bucket.keys("/root-")).not.toEqual([]);
      expect(world.objectsWith(bodyOf(20))).toHaveLength(erased.includes(15) ? 0 : 1);
    }),
  );

  test("a finished erasure does not shorten the delay", () =>
    play(async (world) => {
      await world.api("STREAM.MSG.DELETE.S", { seq: 15 });
      await world.api("STREAM.PURGE.S", { seq: 11 });
      await world.cluster.pause(12_000);
      const objects = world.objectKeys;
      await deleteStream(world);
      await world.cluster.pause(delayMillis / 2);
      expect(world.objectKeys).toEqual(objects);
      expect(objects).toHaveLength(2);
    }));

  test.each([
    ["original", "S", "T"],
    ["restored copy", "T", "S"],
  ])("a deleted %s does not keep a message that is erased", (_, deleted, kept) =>
    play(async (world) => {
      expect(await tier(world, "restore S --as T --subjects t")).toStartWith("0 ");
      await world.cluster.pause(2000);
      await world.api(`STREAM.DELETE.${deleted}`);
      await world.until("the copy is marked", () => world.bucket.keys("/deleted-").length > 0);
      await world.api(`STREAM.MSG.DELETE.${kept}`, { seq: 5 });
      await world.until("it is erased", () => world.objectsWith(bodyOf(5)).length === 0, 5000);
      await world.expectMessages([...numbers(1, 4), ...numbers(6, 20)], kept);
    }),
  );

  test("the objects of a stream that leaves tiered storage stay for the delay", () =>
    play(async (world) => {
      const { cluster } = world;
      const objects = world.objectKeys;
      await world.api("STREAM.PURGE.S");
      await world.update({ metadata: {} });
      await cluster.pause(0.6 * delayMillis);
      expect(await world.api("STREAM.INFO.S")).toMatch(/retired_objects": ?"2"/);
      await restart(world, world.leader[0]);
      expect(world.objectKeys).toEqual(objects);
      await world.until("they are deleted", () => world.objectKeys.length === 0, delayMillis);
      await cluster.pause(2000);
      expect(await world.api("STREAM.INFO.S")).not.toContain("tier");
      const requests = world.bucket.requests.length;
      await cluster.pause(delayMillis);
      expect(world.bucket.requests).toHaveLength(requests);
    }));
});

test("an original that has run and stopped again keeps a stream that was deleted on a copy", async () => {
  const original = await uploaded(1);
  await original.cluster.play(async () => original.cluster.losePower(0));
  const copy = startCopy(original, [0], options);
  await copy.cluster.play(async () => {
    await deleteStream(copy);
    original.cluster.start(0);
    await copy.cluster.pause(2 * inquiryMillis);
    void original.cluster.stop(0);
    await copy.cluster.pause(delayMillis);
  });
  expect(copy.cluster.complaintsOf(0).join()).toContain("stays in the bucket");
  original.cluster.start(0);
  await original.cluster.play(() => original.expectMessages(numbers(1, 20)));
});

describe("after a stream was deleted and created again many times", () => {
  const rounds = 32;

  async function play(story: (world: TierWorld) => Promise<void>): Promise<void> {
    const world = TierWorld.of(1, 1, tierOptions({ deletionDelayMillis: 100 * delayMillis }));
    await world.cluster.play(async () => {
      for (let round = 0; round < rounds; round++) {
        await world.create();
        await fill(world, 1);
        await world.api("STREAM.DELETE.S");
      }
      await world.until("all are marked", () => world.bucket.keys("/deleted-").length === rounds);
      await story(world);
    });
  }

  test("its copies are listed in parallel", () =>
    play(async (world) => {
      const { bucket, cluster } = world;
      const { clock } = cluster.simulation.machine("10.0.9.7").begin();
      bucket.latencyMillis = 100;
      const beganMillis = clock.monotonicMillis();
      expect(await copies(world)).toHaveLength(rounds);
      expect(clock.monotonicMillis() - beganMillis).toBeLessThan(rounds * bucket.latencyMillis);
    }));

  test("the next stream of its name does not read the deleted copies", () =>
    play(async (world) => {
      const { bucket } = world;
      const deleted = bucket.keys("/deleted-").map((key) => key.split("manifests/")[0] ?? key);
      const before = bucket.requests.length;
      await world.create();
      await fill(world, 1);
      const later = bucket.requests.slice(before).map(({ key }) => key);
      expect(later.filter((key) => key.endsWith("/S/"))).not.toEqual([]);
      expect(later.filter((key) => deleted.some((one) => key.startsWith(one)))).toEqual([]);
    }));
});

test("the delay begins again if its count is damaged", async () => {
  const world = await uploaded(1);
  const { cluster } = world;
  await cluster.play(async () => {
    await deleteStream(world);
    await cluster.pause(0.9 * delayMillis);
    await cluster.stop(0);
    {
      using file = cluster.machine(0).disk.openFile("/data/jetstream/.deletion-delays", "create");
      file.write(Uint8Array.of(1), 0, 1, 0);
    }
    cluster.start(0);
    await cluster.pause(0.9 * delayMillis);
    expect(world.objectKeys).toHaveLength(2);
    await untilEmpty(world, delayMillis / 2);
  });
});
