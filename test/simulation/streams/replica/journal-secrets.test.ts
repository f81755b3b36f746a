// The Raft journal contains a second copy of every replicated message. Erasing a message and
// configuring a key must cover that copy too.

import { expect, test } from "bun:test";
import type { Options } from "../../../../src/config/options/options.ts";
import { untilHealthy } from "../support/server-health.ts";
import {
  createStream,
  expectMessages,
  filesWith,
  lead,
  publish,
  succeeded,
} from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const secret = "CARD-4111-1111";
const servers = [0, 1, 2];

const readable = (cluster: StreamCluster, text: string): readonly string[] =>
  servers.flatMap((at) => filesWith(cluster, at, text).map((path) => `${at}: ${path}`));

async function storeSecret(cluster: StreamCluster): Promise<void> {
  await createStream(cluster, "S", { num_replicas: 3 });
  await createStream(cluster, "IDLE", { num_replicas: 3 });
  await lead(cluster, 0, "S");
  await publish(cluster, 0, "IDLE", ["kept"]);
  await publish(cluster, 0, "S", ["before", secret, "after"]);
  await cluster.pause(1500);
  expect(readable(cluster, secret).filter((path) => path.endsWith(".raft"))).toHaveLength(3);
}

const erase = (cluster: StreamCluster): Promise<string> =>
  cluster.ask(0, "$JS.API.STREAM.MSG.DELETE.S", { seq: 2 }, succeeded);

async function crashAll(cluster: StreamCluster): Promise<void> {
  for (const at of servers) {
    cluster.kill(at);
  }
  for (const at of servers) {
    cluster.start(at);
  }
  await untilHealthy(cluster);
}

test("an erased message disappears from every file, and other groups keep their entries", async () => {
  const cluster = new StreamCluster(91);
  await cluster.play(async () => {
    await storeSecret(cluster);
    await erase(cluster);
    await cluster.pause(6000);
    expect(readable(cluster, secret)).toEqual([]);
    await crashAll(cluster);
    await expectMessages(cluster, 1, "IDLE", ["kept"]);
    expect(servers.flatMap((at) => cluster.complaintsOf(at)).join()).not.toContain("Replication");
  });
});

test.each([0, 1500, 3000])(
  "an erasure is completed after all servers crash %d ms into it",
  async (millis) => {
    const cluster = new StreamCluster(92);
    await cluster.play(async () => {
      await storeSecret(cluster);
      await erase(cluster);
      await cluster.pause(millis);
      await crashAll(cluster);
      await cluster.pause(8000);
      expect(readable(cluster, secret)).toEqual([]);
    });
  },
);

test.each([
  [1, 0],
  [3, 0],
  [3, 300],
  [3, 1200],
])(
  "a compressed stream with %d replicas completes an erasure if the power fails %d ms after the confirmation",
  async (replicas, millis) => {
    const cluster = new StreamCluster(97);
    await cluster.play(async () => {
      // Text without repetitions stays readable in a compressed block.
      const text = "CARD-4971-8305-2246-9158";
      await createStream(cluster, "S", { num_replicas: replicas, compression: "s2" });
      await publish(cluster, 0, "S", ["before", text, "after"]);
      await cluster.pause(1500);
      const inSegments = readable(cluster, text).filter((path) => path.endsWith(".log"));
      expect(inSegments).toHaveLength(replicas);
      await erase(cluster);
      await cluster.pause(millis);
      for (const at of servers) {
        cluster.losePower(at);
        cluster.start(at);
      }
      await cluster.pause(10_000);
      expect(readable(cluster, text)).toEqual([]);
    });
  },
);

test("a replica that missed an erasure and catches up by snapshot erases the message too", async () => {
  const cluster = new StreamCluster(93);
  await cluster.play(async () => {
    await storeSecret(cluster);
    await cluster.stop(2);
    await erase(cluster);
    await cluster.pause(12_000);
    await crashAll(cluster);
    await cluster.pause(8000);
    expect(readable(cluster, secret)).toEqual([]);
  });
});

const scaleDown = (cluster: StreamCluster): Promise<string> =>
  cluster.ask(
    0,
    "$JS.API.STREAM.UPDATE.S",
    { name: "S", subjects: ["s"], num_replicas: 1 },
    succeeded,
  );
const deleteStream = (cluster: StreamCluster): Promise<string> =>
  cluster.ask(0, "$JS.API.STREAM.DELETE.S", "", succeeded);
const settle = (cluster: StreamCluster): Promise<void> => cluster.pause(6000);

test.each([
  ["is scaled down right after the erasure", [erase, scaleDown]],
  ["is deleted right after the erasure", [erase, deleteStream]],
  ["was scaled down before the erasure", [scaleDown, settle, erase]],
] as const)("an erased message leaves the journal when its stream %s", async (_name, steps) => {
  const cluster = new StreamCluster(95);
  await cluster.play(async () => {
    await storeSecret(cluster);
    for (const step of steps) {
      await step(cluster);
    }
    await cluster.pause(8000);
    expect(readable(cluster, secret)).toEqual([]);
    await crashAll(cluster);
    await expectMessages(cluster, 1, "IDLE", ["kept"]);
  });
});

/** The update is confirmed before the last replica has left its Raft group. */
async function scaleDownFully(cluster: StreamCluster): Promise<void> {
  await scaleDown(cluster);
  for (let tries = 0; tries < 200; tries++) {
    const info = await cluster.ask(0, "$JS.API.STREAM.INFO.S", "", succeeded);
    if (!info.includes("raft_group")) {
      return;
    }
    await cluster.pause(20);
  }
  throw new Error("the stream keeps its Raft group");
}

// The journal is rewritten every two seconds at most, so at least one of the delays puts the crash
// before the rewrite.
test.each([
  ["scaled down", 0, scaleDownFully],
  ["scaled down", 1000, scaleDownFully],
  ["deleted", 0, deleteStream],
  ["deleted", 1000, deleteStream],
] as const)(
  "an erasure is completed after a crash just after its stream was %s (delay %d ms)",
  async (_name, delayMillis, step) => {
    const cluster = new StreamCluster(96);
    await cluster.play(async () => {
      await storeSecret(cluster);
      await cluster.pause(delayMillis);
      await erase(cluster);
      await step(cluster);
      await cluster.pause(100);
      await crashAll(cluster);
      await cluster.pause(8000);
      expect(readable(cluster, secret)).toEqual([]);
    });
  },
);

async function restartEach(
  cluster: StreamCluster,
  keys: Partial<Options["jetStream"]>,
): Promise<void> {
  for (const at of servers) {
    await cluster.stop(at);
    cluster.start(at, { jetStream: { ...cluster.options(at).jetStream, ...keys } });
    await untilHealthy(cluster);
  }
  await cluster.pause(2000);
}

test("adding a key encrypts the cluster directory, and rotating it keeps everything readable", async () => {
  const cluster = new StreamCluster(94);
  await cluster.play(async () => {
    await createStream(cluster, "S", { num_replicas: 3, description: "old-plaintext" });
    await createStream(cluster, "SINGLE", {});
    for (const stream of ["S", "SINGLE"]) {
      const consumer = { stream_name: stream, config: { durable_name: "C" } };
      await cluster.ask(0, `$JS.API.CONSUMER.CREATE.${stream}.C`, consumer, succeeded);
      await publish(cluster, 0, stream, ["old-plaintext"]);
      await cluster.client(0).request(`$JS.API.CONSUMER.MSG.NEXT.${stream}.C`, "1");
    }
    // Deleting a stream writes a meta snapshot.
    await createStream(cluster, "GONE", { num_replicas: 3 });
    await cluster.ask(0, "$JS.API.STREAM.DELETE.GONE", "", succeeded);
    await cluster.pause(1000);

    await restartEach(cluster, { key: "first key" });
    await publish(cluster, 0, "S", [secret]);
    await publish(cluster, 0, "SINGLE", [secret]);
    await cluster.pause(1000);
    expect(readable(cluster, secret)).toEqual([]);
    expect(
      readable(cluster, "old-plaintext").filter((path) => path.includes("jetstream-cluster")),
    ).toEqual([]);

    await restartEach(cluster, { key: "second key", previousKey: "first key" });
    await restartEach(cluster, { key: "second key" });
    await expectMessages(cluster, 2, "S", ["old-plaintext", secret]);
    for (const stream of ["S", "SINGLE"]) {
      const info = await cluster.ask(0, `$JS.API.CONSUMER.INFO.${stream}.C`, "", succeeded);
      expect(JSON.parse(info)).toMatchObject({ delivered: { stream_seq: 1 }, num_pending: 1 });
    }
    expect(readable(cluster, secret)).toEqual([]);
  });
});
