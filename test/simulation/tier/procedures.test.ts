// The manual's procedures for lost servers, disk snapshots and backups keep a tiered stream's
// history, or report where it is.

import { describe, expect, test } from "bun:test";
import { filesOf, overwrite } from "../streams/support/stored-files.ts";
import {
  copies,
  fill,
  findings,
  loseAll,
  monitored,
  restart,
  start,
  tier,
} from "./tier-operator.ts";
import { inquiryMillis, numbers, TierWorld } from "./tier-world.ts";

function play(servers: number, story: (world: TierWorld) => Promise<void>): Promise<void> {
  const world = TierWorld.of(servers, 1, { key: "secret" });
  return world.cluster.play(async () => {
    await world.create({ placement: servers > 1 ? { cluster: "C" } : undefined });
    const config = { durable_name: "C", ack_policy: "explicit" };
    await world.api("CONSUMER.CREATE.S.C", { stream_name: "S", config });
    await fill(world, 2);
    await story(world);
  });
}

function replaceHome(world: TierWorld): number {
  const [home] = world.leader;
  world.cluster.wipe(home);
  start(world, home);
  return home;
}

async function expectContinued(world: TierWorld): Promise<void> {
  await world.until("the stream runs", () => world.replicas.size === 1);
  await fill(world, 1);
  await world.expectMessages(numbers(1, world.published));
  expect(await world.api("CONSUMER.NAMES.S")).toContain('["C"]');
  expect(await world.api("STREAM.INFO.S")).toContain('"placement":{"cluster":"C"}');
}

describe("an unreplicated stream", () => {
  test("continues from the bucket each time that its server is replaced", () =>
    play(3, async (world) => {
      for (let round = 0; round < 2; round++) {
        const home = replaceHome(world);
        await expectContinued(world);
        expect(world.cluster.complaintsOf(home).join()).toContain("continues from the bucket");
        expect(await monitored(world, "/healthz", home)).toBe('{"status":"ok"}');
        expect(await findings(world, home)).toEqual([]);
      }
      await world.restartAll();
      await world.update({ num_replicas: 3 });
      await fill(world, 1, 3);
      await loseAll(world);
      expect(await tier(world, "restore --all")).toContain("50 messages");
    }));

  test("can be deleted and restored when its lost server is removed", () =>
    play(3, async (world) => {
      const { cluster } = world;
      const [home] = world.leader;
      const peer = cluster.options(home).serverName;
      cluster.wipe(home);
      const administrator = cluster.administrator(cluster.alive[0] ?? 0);
      await cluster.ask(administrator, "$JS.API.SERVER.REMOVE", { peer }, ({ body }) =>
        body.includes('"success":true') ? body : null,
      );
      await cluster.pause(5000);
      await world.api("STREAM.DELETE.S");
      expect(await tier(world, "restore S", cluster.alive[0])).toStartWith("0 ");
      await expectContinued(world);
    }));

  test("waits for the bucket instead of starting at sequence 1, also across a crash", () =>
    play(3, async (world) => {
      const { cluster, bucket } = world;
      bucket.isDown = true;
      const home = replaceHome(world);
      await cluster.pause(45_000);
      expect(world.replicas.size).toBe(0);
      expect(await monitored(world, "/healthz", home)).toContain("unavailable");
      expect(cluster.complaintsOf(home).join()).toContain("until it can continue from the bucket");
      let isReading = false;
      bucket.isDown = false;
      bucket.onRequest = ({ method }) => {
        isReading ||= method === "getRange";
        return method === "getRange" ? "stall" : null;
      };
      await world.until("an index is being read", () => isReading);
      await cluster.pause(500);
      cluster.losePower(home);
      bucket.onRequest = () => null;
      start(world, home);
      await expectContinued(world);
    }));

  test("does not guess between its own copy and a rehearsal's, and can be deleted and restored", () =>
    play(3, async (world) => {
      const { cluster } = world;
      const [{ copy } = { copy: "" }] = await copies(world);
      cluster.start(3, { cluster: null });
      await cluster.pause(1000);
      expect(await tier(world, "restore S", 3)).toStartWith("0 ");
      cluster.kill(3);
      const home = replaceHome(world);
      await world.until("the copies are reported", () =>
        cluster.complaintsOf(home).some((line) => line.includes("several copies")),
      );
      await world.api("STREAM.DELETE.S");
      expect(await tier(world, `restore S --copy ${copy}`)).toStartWith("0 ");
      await expectContinued(world);
    }));

  test.each([
    ["its newest copy", (key: string, copy: string) => key.endsWith(`/${copy}/`)],
    ["the root of its newest copy", (key: string, copy: string) => key.includes(`/${copy}/root-`)],
    ["all roots", (key: string) => key.includes("/root-")],
  ])("does not go back to an earlier state if listings lack %s", (_, hides) =>
    play(3, async (world) => {
      replaceHome(world);
      await expectContinued(world);
      const { copy = "" } = (await copies(world)).find((one) => one.last_seq === 30) ?? {};
      world.bucket.hidesEntry = (key) => hides(key, copy);
      replaceHome(world);
      await world.cluster.pause(30_000);
      world.bucket.hidesEntry = () => false;
      await expectContinued(world);
    }),
  );

  test("starts empty if it never reached the bucket", async () => {
    const world = TierWorld.of(3);
    await world.cluster.play(async () => {
      world.bucket.isDown = true;
      await world.create();
      await world.cluster.pause(500);
      replaceHome(world);
      world.bucket.isDown = false;
      await world.until("the stream runs", () => world.replicas.size === 1);
      await world.publish(1);
    });
  });
});

test("a start from an old disk snapshot is reported as a fork until the other copy is released", () =>
  play(1, async (world) => {
    const { cluster } = world;
    const [{ copy } = { copy: "" }] = await copies(world);
    await cluster.stop(0);
    const snapshot = filesOf(cluster, 0, /^\/data\//);
    start(world, 0);
    await fill(world, 2);
    await cluster.stop(0);
    for (const path of filesOf(cluster, 0, /^\/data\//).keys()) {
      overwrite(cluster, 0, path, null);
    }
    for (const [path, bytes] of snapshot) {
      overwrite(cluster, 0, path, bytes);
    }
    const forked = `forked from copy ${copy} in the bucket, with 40 messages up to sequence 40`;
    for (let round = 0; round < 2; round++) {
      await restart(world, 0);
      expect(cluster.complaintsOf(0).join()).toContain(forked);
      expect(await findings(world)).toEqual([expect.stringContaining(forked)]);
    }
    expect(await tier(world, `restore S --copy ${copy} --as R --subjects r`)).toStartWith("0 ");
    await tier(world, `release S --copy ${copy} --force`);
    await cluster.pause(35_000);
    expect(await findings(world)).toEqual([]);
    await world.expectMessages(numbers(1, 40), "R");
    await world.expectMessages(numbers(1, 20));
  }));

test("a stream that a client creates again after a loss reports its earlier history, and can give way to it", () =>
  play(1, async (world) => {
    await loseAll(world);
    await world.create();
    await world.cluster.pause(4000);
    expect(await findings(world)).toEqual([
      expect.stringMatching(/^warning tier_forked: it does not continue .* 20 messages/),
    ]);
    await world.api("STREAM.DELETE.S");
    expect(await tier(world, "restore S")).toContain("20 messages");
    await world.cluster.pause(4000);
    expect(await findings(world)).toEqual([]);
  }));

test("an earlier history is reported although the first listings lack it", () =>
  play(1, async (world) => {
    await loseAll(world);
    world.bucket.hidesEntry = () => true;
    await world.create();
    await world.cluster.pause(4000);
    world.bucket.hidesEntry = () => false;
    await world.cluster.pause(35_000);
    expect(await findings(world)).toEqual([expect.stringContaining("tier_forked")]);
  }));

test.each([1, 3])("deleting a stream and creating it again is no fork (%i servers)", (servers) =>
  play(servers, async (world) => {
    await world.api("STREAM.DELETE.S");
    await world.create();
    await world.cluster.pause(5000);
    expect(world.leader[1].tiering?.status.otherCopies).toEqual([]);
  }),
);

test("a stream that is deleted while the server stops leaves the bucket", () =>
  play(1, async (world) => {
    const { cluster, bucket } = world;
    bucket.onRequest = () => "stall";
    await world.publish(1);
    using _ = cluster.simulation.time.every(10, () => undefined);
    const client = cluster.client(0);
    const stopped = cluster.stop(0);
    await cluster.pause(500);
    client.publish("$JS.API.STREAM.DELETE.S", "", "unread");
    await stopped;
    bucket.onRequest = () => null;
    start(world, 0);
    await cluster.pause(inquiryMillis + 4000);
    expect([world.replicas.size, bucket.keys()]).toEqual([0, []]);
  }));
