// The bucket always contains a state that the stream really had, and a clean stop brings that state
// up to date.

import { describe, expect, test } from "bun:test";
import { lead } from "../streams/support/stored-files.ts";
import { copies, loseAll, tier } from "./tier-operator.ts";
import { bodyOf, numbers, TierWorld, tierOptions } from "./tier-world.ts";

const keepAll = { "midge.tier.local_bytes": "1GB" };
const uploadDelayMillis = 120_000;

/** The stream has uploaded three messages, one on each subject. Later ones wait for two minutes. */
function play(
  replicas: number,
  config: object,
  story: (world: TierWorld) => Promise<void>,
): Promise<void> {
  const world = TierWorld.of(replicas, 1, tierOptions({ maxUploadDelayMillis: uploadDelayMillis }));
  return world.cluster.play(async () => {
    await world.create({ num_replicas: replicas, metadata: keepAll, ...config });
    await world.publish(3);
    await world.cluster.pause(1000);
    world.leader[1].tiering?.uploadNow();
    await world.cluster.pause(3000);
    await story(world);
  });
}

async function expectRestored(world: TierWorld, wanted: readonly number[]): Promise<void> {
  await loseAll(world);
  expect(await tier(world, "restore S")).toStartWith("0 ");
  await world.cluster.pause(5000);
  await world.expectMessages(wanted);
}

describe.each([1, 3])("with %i replicas", (replicas) => {
  test.each([
    ["a limit per subject", { max_msgs_per_subject: 1 }],
    ["a limit on messages", { max_msgs: 3 }],
  ])("messages that %s has removed stay until their successors are uploaded", (_, config) =>
    play(replicas, config, async (world) => {
      await world.publish(2);
      await world.cluster.pause(15_000);
      // A new uploader continues from the manifest, not from its store.
      await world.restartAll();
      await world.cluster.pause(45_000);
      await expectRestored(world, [1, 2, 3]);
    }),
  );

  test("a purge reaches the bucket together with the messages that came before it", () =>
    play(replicas, {}, async (world) => {
      await world.publish(2);
      await world.api("STREAM.PURGE.S", { seq: 3 });
      await world.cluster.pause(15_000);
      expect(await copies(world)).toMatchObject([{ messages: 3, first_seq: 1, last_seq: 3 }]);
      await world.cluster.pause(uploadDelayMillis);
      await expectRestored(world, [3, 4, 5]);
    }));

  test("an erasure uploads the backlog first, and does not wait for its delay", () =>
    play(replicas, { max_msgs_per_subject: 1 }, async (world) => {
      await world.publish(1);
      await world.api("STREAM.MSG.DELETE.S", { seq: 2 });
      await world.cluster.pause(replicas === 1 ? 0 : 2500);
      expect(world.objectsWith(bodyOf(2))).toEqual([]);
      await expectRestored(world, [3, 4]);
    }));

  test.each(["first", "last"])("a clean stop uploads the backlog if the leader stops %s", (when) =>
    play(replicas, {}, async (world) => {
      const { cluster } = world;
      await (replicas > 1 && lead(cluster, when === "first" ? 0 : 2, "S"));
      await world.publish(4);
      await cluster.pause(500);
      const { alive } = cluster;
      for (const at of alive) {
        await cluster.stop(at);
      }
      for (const at of alive) {
        cluster.wipe(at);
        cluster.start(at);
      }
      await expectRestored(world, numbers(1, 7));
    }),
  );
});

test("a clean stop uploads every acknowledged message of a busy unreplicated stream", () =>
  play(1, {}, async (world) => {
    const { cluster } = world;
    world.bucket.latencyMillis = 200;
    let acknowledged = 0;
    const publishing = (async (): Promise<void> => {
      for (let count = 0; count < 500; count++) {
        const reply = await cluster.client(0).request("s.0", "x");
        const sequence = /"seq": ?([1-9]\d*)/.exec(reply?.body ?? "")?.[1];
        if (sequence === undefined) {
          return;
        }
        acknowledged = Number(sequence);
      }
    })();
    await cluster.pause(200);
    await cluster.stop(0);
    await publishing;
    cluster.wipe(0);
    cluster.start(0);
    await world.api("STREAM.NAMES");
    expect(acknowledged).toBeGreaterThan(5);
    expect((await copies(world))[0]?.last_seq).toBeGreaterThanOrEqual(acknowledged);
  }));

test.each([
  ["stall", 7500],
  ["denied", 2500],
] as const)("a clean stop gives up the backlog if each request ends in %p", (fault, maxMillis) =>
  play(1, {}, async (world) => {
    const { cluster, bucket } = world;
    await world.publish(2);
    bucket.onRequest = () => fault;
    // Without a timer, the simulated time would jump while the stop's promises are still settling.
    using _ = cluster.simulation.time.every(10, () => undefined);
    const began = cluster.simulation.time.monotonicMillis();
    await cluster.stop(0);
    expect(cluster.simulation.time.monotonicMillis() - began).toBeLessThan(maxMillis);
    expect(cluster.complaintsOf(0).join()).toContain("stops before the backlog of 1 tiered stream");
    cluster.start(0);
    await world.expectMessages(numbers(1, 5));
  }),
);

test("a cluster that stops at once reports the backlog that a slow bucket has not taken", () =>
  play(3, {}, async (world) => {
    const { cluster, bucket } = world;
    await lead(cluster, 0, "S");
    await world.publish(2);
    bucket.onRequest = () => "stall";
    using _ = cluster.simulation.time.every(10, () => undefined);
    await Promise.all(cluster.alive.map((at) => cluster.stop(at)));
    expect(cluster.complaintsOf(0).join()).toContain("stops before the backlog of 1 tiered stream");
  }));

test("the manifest follows a key-value stream that is never idle", async () => {
  const world = TierWorld.of(1);
  await world.cluster.play(async () => {
    world.bucket.latencyMillis = 300;
    await world.create({ max_msgs_per_subject: 1 });
    // These take twelve seconds. An upload and a round of the manifest take up to five.
    while (world.published < 1200) {
      await world.publish(1);
    }
    await loseAll(world);
    const [{ last_seq: last } = { last_seq: 0 }] = await copies(world);
    expect(last).toBeGreaterThan(600);
    await expectRestored(world, numbers(last - 2, last));
  });
});

test("at a limit on remote bytes, the manifest of a growing stream has what was uploaded", async () => {
  const world = TierWorld.of(1, 1, tierOptions({ maxRemoteBytes: 40_000 }));
  await world.cluster.play(async () => {
    await world.create({ metadata: keepAll });
    await world.publish(300);
    await world.cluster.pause(5000);
    const uploaded = world.tiers[0]?.uploadedSequence ?? 0;
    expect(uploaded).toBeWithin(100, 300);
    await world.api("STREAM.MSG.DELETE.S", { seq: 2 });
    expect(world.objectsWith(bodyOf(2))).toEqual([]);
    await expectRestored(world, [1, ...numbers(3, uploaded)]);
  });
});
