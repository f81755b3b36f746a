// Servers that start from copies of store directories leave the objects of the running original
// alone, and a restart is not taken for a copy.

import { describe, expect, test } from "bun:test";
import { startCopy, stepMillis } from "./store-copy.ts";
import { inquiryMillis, numbers, TierWorld } from "./tier-world.ts";

async function uploaded(servers: number): Promise<TierWorld> {
  const world = TierWorld.of(servers);
  await world.cluster.play(async () => {
    await world.create({ num_replicas: servers });
    await world.publish(5);
    await world.untilRemote(servers);
    await world.cluster.pause(2000);
  });
  return world;
}

/** Each request then takes longer than a step, so that those of the two sides interleave. */
function slowDown(...worlds: TierWorld[]): void {
  for (const { bucket } of worlds) {
    bucket.latencyMillis = 3 * stepMillis;
  }
}

/** Stops the servers, and starts them again `lateMillis` after their copies. */
async function startTogether(
  original: TierWorld,
  ending: "stop" | "losePower",
  lateMillis: number,
): Promise<TierWorld> {
  const { alive } = original.cluster;
  await original.cluster.play(async () => {
    await Promise.all(alive.map((at) => original.cluster[ending](at)));
  });
  const copy = startCopy(original, alive);
  slowDown(original, copy);
  await copy.cluster.play(() => copy.cluster.pause(lateMillis));
  for (const at of alive) {
    original.cluster.start(at);
  }
  return copy;
}

const complaints = ({ cluster }: TierWorld): string =>
  cluster.alive.flatMap((at) => cluster.complaintsOf(at)).join("\n");
const ownerOf = ({ tiers }: TierWorld): string | undefined => tiers[0]?.archive?.owner;

describe.each([1, 3])("with %i servers", (servers) => {
  test.each([
    ["at once", 0, "stays in the bucket, because another server may be using it"],
    ["later", 30_000, "so it continues as a new copy"],
  ])(
    "a stream that is deleted on a copy %s stays whole in the original",
    async (_, millis, log) => {
      const original = await uploaded(servers);
      const [objects, owner] = [original.objectKeys, ownerOf(original)];
      const copy = startCopy(original);
      await copy.cluster.play(async () => {
        await copy.cluster.pause(millis);
        await copy.api("STREAM.DELETE.S");
        await copy.cluster.pause(60_000);
      });
      expect(complaints(copy)).toContain(log);
      expect(original.objectKeys).toEqual(objects);
      await original.cluster.play(async () => {
        await original.publish(5);
        await original.untilRemote(servers);
        await original.expectMessages(numbers(1, 10));
      });
      expect(ownerOf(original)).toBe(owner);
    },
  );

  describe.each(["stop", "losePower"] as const)("after %s", (ending) => {
    test.each([0, 40, 100, 3000])(
      "a stream that is deleted on a copy stays whole in an original that started %i ms later",
      async (lateMillis) => {
        const original = await uploaded(servers);
        const objects = original.objectKeys;
        const copy = await startTogether(original, ending, lateMillis);
        await copy.cluster.play(async () => {
          await copy.cluster.pause(2.5 * inquiryMillis);
          await copy.api("STREAM.DELETE.S");
          await copy.cluster.pause(60_000);
        });
        expect(original.objectKeys).toEqual(objects);
        await original.cluster.play(() => original.expectMessages(numbers(1, 5)));
      },
    );
  });

  test("a copy that erases and purges messages forks, and uploads its own", async () => {
    const original = await uploaded(servers);
    const copy = startCopy(original);
    await copy.cluster.play(async () => {
      await copy.refusal("STREAM.MSG.DELETE.S", { seq: 2 });
      await copy.api("STREAM.PURGE.S");
      await copy.publish(2);
      await copy.untilRemote(servers);
      await copy.cluster.pause(60_000);
      await copy.expectMessages([6, 7]);
    });
    expect(ownerOf(copy)).not.toBe(ownerOf(original));
    await original.cluster.play(() => original.expectMessages(numbers(1, 5)));
  });

  test("after a crash, the stream continues as the same copy and can be deleted", async () => {
    const world = await uploaded(servers);
    const owner = ownerOf(world);
    await world.cluster.play(async () => {
      await world.restartAll();
      await world.publish(5);
      await world.untilRemote(servers);
      expect(ownerOf(world)).toBe(owner);
      await world.restartAll();
      await world.api("STREAM.DELETE.S");
      await world.until("the bucket is empty", () => world.bucket.objects.size === 0);
    });
  });

  test("a crash during an inquiry does not make the stream fork", async () => {
    const world = await uploaded(servers);
    const owner = ownerOf(world);
    await world.cluster.play(async () => {
      await world.restartAll();
      await world.cluster.pause(inquiryMillis / 2);
      await world.restartAll();
      await world.publish(5);
      await world.untilRemote(servers);
    });
    expect(ownerOf(world)).toBe(owner);
  });
});

test.each([
  ["a clean shutdown", 1],
  ["a transfer of leadership", 3],
])("after %s, uploads resume without an inquiry", async (_, servers) => {
  const world = await uploaded(servers);
  await world.cluster.play(async () => {
    if (servers === 1) {
      await world.cluster.stop(0);
      world.cluster.start(0);
    } else {
      await world.api("STREAM.LEADER.STEPDOWN.S");
    }
    await world.publish(5);
    await world.untilRemote(servers);
  });
  const writes = world.bucket.requests.filter(({ method }) => method === "put");
  expect(writes.filter(({ key }) => key.endsWith("inquiries"))).toEqual([]);
});

test("an original that restarts at the end of a copy's inquiry does not share its owner", async () => {
  for (let downMillis = inquiryMillis - 300; downMillis <= inquiryMillis + 400; downMillis += 100) {
    const original = await uploaded(1);
    const copy = startCopy(original);
    slowDown(original, copy);
    await copy.cluster.play(async () => {
      while (!copy.bucket.requests.some(({ key }) => key.endsWith("/stopped"))) {
        await copy.cluster.pause(10);
      }
      void original.cluster.stop(0);
      await copy.cluster.pause(downMillis);
      original.cluster.start(0);
      await copy.cluster.pause(2.5 * inquiryMillis);
    });
    expect(ownerOf(copy)).not.toBe(ownerOf(original));
  }
});

test("a copy that may not write at first does not take the original's place", async () => {
  const original = await uploaded(1);
  const [objects, owner] = [original.objectKeys, ownerOf(original)];
  await original.cluster.play(() => original.cluster.stop(0));
  const copy = startCopy(original, [0]);
  copy.bucket.onRequest = ({ method }) =>
    method === "put" || method === "delete" ? "denied" : null;
  await copy.cluster.play(async () => {
    await copy.cluster.pause(3000);
    original.cluster.start(0);
    await copy.cluster.pause(2 * inquiryMillis);
    copy.bucket.onRequest = () => null;
    await copy.api("STREAM.DELETE.S");
    await copy.cluster.pause(60_000);
  });
  expect([original.objectKeys, ownerOf(original)]).toEqual([objects, owner]);
});

test.each([
  ["restarts", 1],
  ["restarts", 3],
  ["transfers of leadership", 3],
])(
  "%s of %i servers fork nothing in a bucket that refuses to replace files",
  async (how, servers) => {
    const world = await uploaded(servers);
    const { bucket, cluster } = world;
    const owner = ownerOf(world);
    slowDown(world);
    bucket.onRequest = ({ method, key }) =>
      (method === "put" || method === "delete") && bucket.objects.has(key) ? "denied" : null;
    await cluster.play(async () => {
      for (let round = 0; round < 5; round++) {
        if (how === "restarts") {
          const [at] = world.leader;
          await cluster.stop(at);
          cluster.start(at);
        } else {
          await world.api("STREAM.LEADER.STEPDOWN.S");
        }
        await world.publish(5);
        await world.untilRemote(servers);
      }
    });
    expect(ownerOf(world)).toBe(owner);
    expect(bucket.keys("inquiries")).toEqual([]);
  },
);

test("a leader that is cut off from its cluster does not make its successor fork", async () => {
  const world = await uploaded(3);
  const owner = ownerOf(world);
  await world.cluster.play(async () => {
    world.cluster.cutOffUnaware(world.leader[0]);
    await world.cluster.pause(40_000);
    expect(world.leader[1].store.tier?.archive).toMatchObject({ owner, epoch: 2 });
  });
});

test("a server that may not ask for other uploaders forks", async () => {
  const world = await uploaded(1);
  const owner = ownerOf(world);
  world.bucket.onRequest = ({ method, key }) =>
    method === "put" && key.endsWith("inquiries") ? "denied" : null;
  await world.cluster.play(async () => {
    await world.restartAll();
    await world.publish(5);
    await world.untilRemote(1);
    await world.expectMessages(numbers(1, 10));
  });
  expect(ownerOf(world)).not.toBe(owner);
});
