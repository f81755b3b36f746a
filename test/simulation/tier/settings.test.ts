// A stream is tiered only if its settings and all servers that may host it allow that.

import { expect, test } from "bun:test";
import assert from "node:assert/strict";
import type { Options } from "../../../src/config/options/options.ts";
import type { Metadata } from "../../../src/jetstream/asset-level.ts";
import { lead, succeeded } from "../streams/support/stored-files.ts";
import { StreamCluster } from "../streams/support/stream-cluster.ts";
import { bodyOf, keepNothing, numbers, TierWorld, tierOptions } from "./tier-world.ts";

const stream = { name: "S", subjects: ["s.>"], metadata: keepNothing };

test("invalid settings and combinations are rejected with the reason", async () => {
  const world = TierWorld.of(1);
  const cases: readonly (readonly [object, string])[] = [
    [{ storage: "memory" }, "requires file storage"],
    [{ retention: "workqueue" }, "requires limits retention"],
    [{ retention: "interest" }, "requires limits retention"],
    [{ allow_msg_counter: true }, "message counters"],
    [{ allow_msg_schedules: true }, "message schedules"],
    [
      { metadata: { "midge.tier.local_size": "1GB" } },
      'unknown metadata key "midge.tier.local_size"',
    ],
    ...["", "0", "-1", "1.5GB", "lots"].map(
      (size) => [{ metadata: { "midge.tier.local_bytes": size } }, "positive size"] as const,
    ),
    ...["", "0", "0d", "-1h", "1d-1h", "24", "d"].map(
      (age) => [{ metadata: { "midge.tier.local_age": age } }, "positive duration"] as const,
    ),
  ];
  await world.cluster.play(async () => {
    for (const [change, reason] of cases) {
      expect(await world.refusal("STREAM.CREATE.S", { ...stream, ...change })).toContain(reason);
    }
    const restore = { config: { ...stream, storage: "memory" }, state: {} };
    expect(await world.refusal("STREAM.RESTORE.S", restore)).toContain("requires file storage");
    await world.create({
      metadata: { "midge.tier.local_bytes": "512MiB", "midge.tier.local_age": "1d12h" },
    });
    const update = (change: object): Promise<string> =>
      world.refusal("STREAM.UPDATE.S", { ...stream, ...change });
    expect(await update({ retention: "interest" })).toContain("requires limits retention");
    expect(await update({})).toBe("no error");
  });
});

test("a server without a bucket rejects a tiered stream", async () => {
  const world = TierWorld.of(1, 1, { tieredStorage: null });
  await world.cluster.play(async () => {
    const reason = "has no tiered_storage block";
    expect(await world.refusal("STREAM.CREATE.S", stream)).toContain(reason);
    expect(await world.refusal("STREAM.RESTORE.S", { config: stream, state: {} })).toContain(
      reason,
    );
    await world.create({ metadata: {} });
    expect(await world.refusal("STREAM.UPDATE.S", stream)).toContain(reason);
  });
});

test.each([
  ["no bucket", { tieredStorage: null }],
  ["another prefix", tierOptions({ prefix: "other/" })],
])("a cluster rejects a tiered stream while a server has %s", async (_name, change) => {
  const cluster = new StreamCluster(1, [0, 1], tierOptions());
  const world = new TierWorld(cluster);
  cluster.start(2, { jetStream: { ...cluster.options(2).jetStream, ...change } });
  await cluster.play(async () => {
    await cluster.pause(5000);
    expect(await world.refusal("STREAM.CREATE.S", stream)).toMatch(
      /tiered_storage.* three|three.* tiered_storage|different on one, two/,
    );
    await cluster.stop(2);
    cluster.start(2);
    await world.create({ num_replicas: 3 });
  });
});

test("a server that joins later without the bucket gets no replica", async () => {
  const world = TierWorld.of(3);
  const { cluster } = world;
  await cluster.play(async () => {
    await world.create({ num_replicas: 3 });
    cluster.start(3, { jetStream: { ...cluster.options(3).jetStream, tieredStorage: null } });
    await cluster.pause(5000);
    const wider = { ...stream, num_replicas: 4 };
    expect(await world.refusal("STREAM.UPDATE.S", wider)).toContain("bucket not configured");
    await cluster.stop(3);
    cluster.start(3);
    await world.update(wider);
  });
});

/** Replaces the configuration without validation, as a meta leader of an older release does. */
async function storeUnchecked({ cluster }: TierWorld, metadata: Metadata): Promise<void> {
  const account = cluster.server(0)?.jetStream.engine?.account("$G");
  const local = account?.stream("S");
  assert(account && local, "the stream does not exist");
  await new Promise((done) =>
    account.host.reconfigure(local, { ...local.access.config, metadata }, done),
  );
}

test.each([
  [{}, { "midge.tier.local_bytes": "lots" }, "must be a positive size"],
  [{ retention: "workqueue" }, keepNothing, "requires limits retention"],
])("stored settings that cannot apply are reported: %j %j", async (config, metadata, reason) => {
  const world = TierWorld.of(1);
  const { cluster, bucket } = world;
  await cluster.play(async () => {
    await world.create({ ...config, metadata: {} });
    await storeUnchecked(world, metadata);
    await world.publish(5);
    await world.restartAll();
    await cluster.pause(5000);
    const info = JSON.parse(await world.api("STREAM.INFO.S"));
    expect(info.config.metadata["midge.tier.status.ignored"]).toContain(reason);
    expect(info.state.messages).toBe(5);
    expect(cluster.complaintsOf(0).filter((line) => line.includes(reason))).toHaveLength(1);
    expect(bucket.requests).toEqual([]);
    expect(await world.refusal("STREAM.UPDATE.S", info.config)).toContain(reason);
    await world.update({ metadata: {} });
    expect(await world.api("STREAM.INFO.S")).not.toContain("midge.tier");
  });
});

test("status keys that an older meta leader has stored have no effect", async () => {
  const world = TierWorld.of(1);
  await world.cluster.play(async () => {
    await world.create();
    await storeUnchecked(world, { ...keepNothing, "midge.tier.status.upload_error": "outdated" });
    await world.publish(5);
    await world.untilRemote(1);
    expect(await world.api("STREAM.INFO.S")).not.toContain("outdated");
  });
});

test.each([
  ["no bucket", { tieredStorage: null }],
  ["another prefix", tierOptions({ prefix: "other/" })],
])("a stream that was accepted unchecked stays local while a server has %s", async (_, change) => {
  const cluster = new StreamCluster(1, [0, 1], tierOptions());
  const world = new TierWorld(cluster);
  cluster.start(2, { jetStream: { ...cluster.options(2).jetStream, ...change } });
  await cluster.play(async () => {
    await cluster.pause(5000);
    await world.create({ num_replicas: 3, metadata: {} });
    await lead(cluster, 0, "S");
    const request = JSON.stringify({ placement: { preferred: "two" } });
    if (cluster.server(1)?.jetStream.engine?.cluster?.isLeading !== true) {
      await cluster.ask(
        cluster.administrator(0),
        "$JS.API.META.LEADER.STEPDOWN",
        request,
        succeeded,
      );
      await cluster.pause(2000);
    }
    // Like an older release, this meta leader does not compare the servers.
    const status = cluster.server(1)?.jetStream.engine?.cluster ?? {};
    Object.assign(status, { serversWithAnother: () => [] });
    await world.update({ metadata: keepNothing });
    await world.publish(10);
    await cluster.pause(15_000);
    expect(world.bucket.requests).toEqual([]);
    expect(await world.api("STREAM.INFO.S")).toMatch(/upload_error":"[^"]*different on three/);
    expect(cluster.complaintsOf(0).join()).toContain("different on three");
    await cluster.stop(2);
    cluster.start(2);
    await world.untilRemote(3);
    await world.expectMessages(numbers(1, 10));
  });
});

function keyed(
  cluster: StreamCluster,
  key: string | null,
  previousKey: string | null = null,
): Partial<Options> {
  return { jetStream: { ...cluster.options(0).jetStream, key, previousKey } };
}

test.each(["another secret", null])(
  "a cluster rejects a tiered stream while one server has the key %p",
  async (key) => {
    const cluster = new StreamCluster(1, [0, 1], { ...tierOptions(), key: "shared secret" });
    const world = new TierWorld(cluster);
    cluster.start(2, keyed(cluster, key));
    await cluster.play(async () => {
      await cluster.pause(5000);
      const refusal = await world.refusal("STREAM.CREATE.S", stream);
      expect(refusal).toMatch(/same encryption key.* three/);
      expect(refusal).not.toContain("secret");
    });
  },
);

test("a server that joins later with another key gets no replica", async () => {
  const world = TierWorld.of(3, 1, { key: "shared" });
  const { cluster } = world;
  await cluster.play(async () => {
    await world.create({ num_replicas: 3 });
    cluster.start(3, keyed(cluster, "other"));
    await cluster.pause(5000);
    const wider = { ...stream, num_replicas: 4 };
    expect(await world.refusal("STREAM.UPDATE.S", wider)).toContain("encryption key");
  });
});

test("tiered streams are created, written and read throughout a rolling key rotation", async () => {
  const world = TierWorld.of(3, 1, { key: "old" });
  const { cluster } = world;
  await cluster.play(async () => {
    await world.create({ num_replicas: 3 });
    for (const previousKey of ["old", null]) {
      for (const at of [0, 1, 2]) {
        await cluster.stop(at);
        cluster.start(at, keyed(cluster, "new", previousKey));
        await lead(cluster, at, "S");
        await world.publish(10);
        const name = `T${world.published}`;
        await world.api(`STREAM.CREATE.${name}`, { name, metadata: keepNothing, num_replicas: 3 });
        await world.expectMessages(numbers(1, world.published));
      }
    }
    await world.untilRemote(3);
    await world.expectMessages(numbers(1, 60));
  });
});

test.each([1, 3])(
  "%d replicas can leave tiered storage while the bucket has no message",
  async (replicas) => {
    const world = TierWorld.of(replicas);
    const { cluster, bucket } = world;
    await cluster.play(async () => {
      await world.create({ num_replicas: replicas });
      await world.update({ metadata: {} });
      await world.publish(5);
      await cluster.pause(5000);
      expect(world.objectKeys).toEqual([]);
      await world.update({ metadata: keepNothing });
      await world.untilRemote(replicas);
      const untiered = { ...stream, num_replicas: replicas, metadata: {} };
      expect(await world.refusal("STREAM.UPDATE.S", untiered)).toContain("can not disable tiered");
      await world.api("STREAM.PURGE.S");
      await world.update({ metadata: {}, max_msgs: 5 });
      await world.publish(5);
      await world.restartAll();
      await cluster.pause(20_000);
      expect(world.objectKeys).toEqual([]);
      expect(await world.api("STREAM.INFO.S")).not.toContain("midge.tier");
      const requests = bucket.requests.length;
      await world.publish(5);
      await cluster.pause(40_000);
      expect(bucket.requests).toHaveLength(requests);
      await world.expectMessages(numbers(11, 15));
      await world.api("STREAM.DELETE.S");
      await world.until("the bucket is empty", () => bucket.objects.size === 0);
    });
  },
);

test.each([1, 3])(
  "%d replicas keep an upload that overtakes the disabling update",
  async (replicas) => {
    const world = TierWorld.of(replicas);
    const { cluster, bucket } = world;
    await cluster.play(async () => {
      await world.create({ num_replicas: replicas });
      bucket.latencyMillis = 2000;
      await world.publish(5);
      await world.until("the object is written", () => world.objectKeys.length > 0);
      await world.update({ metadata: {} });
      await world.until("it is committed", () =>
        world.tiers.every((tier) => tier.objects.length === 1),
      );
      bucket.latencyMillis = 10;
      await world.publish(5);
      await world.restartAll();
      await world.api("STREAM.MSG.DELETE.S", { seq: 2 });
      await world.until("it is erased", () => world.objectsWith(bodyOf(2)).length === 0);
      await world.expectMessages([1, ...numbers(3, 10)]);
      expect(world.objectsWith(bodyOf(6))).toEqual([]);
    });
  },
);
