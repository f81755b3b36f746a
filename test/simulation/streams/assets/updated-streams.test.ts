// A server that restarts has a meta snapshot that may predate the last update of a stream. It must
// not act on that snapshot.

import { expect, test } from "bun:test";
import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import { untilHealthy } from "../support/server-health.ts";
import {
  createStream,
  filesOf,
  lead,
  overwrite,
  publish,
  succeeded,
} from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const servers = [0, 1, 2];
const secondNanos = 1e9;
/** Enough bytes for an idle replica to save its state and compact its log. */
const bodies = Array.from({ length: 12 }, (_, at) => `${at}|${"x".repeat(2000)}`);
const compactionMillis = 14_000;

/**
 * Creates the stream S, and has the servers save a meta snapshot, which they do before they erase a
 * replica.
 */
async function createInSnapshot(cluster: StreamCluster, config: object): Promise<void> {
  await createStream(cluster, "S", config);
  await createStream(cluster, "OTHER", { num_replicas: cluster.alive.length });
  await cluster.ask(0, "$JS.API.STREAM.DELETE.OTHER", "", succeeded);
  await cluster.pause(1000);
}

async function update(cluster: StreamCluster, config: object): Promise<void> {
  const stream = { name: "S", subjects: ["s"], ...config };
  await cluster.ask(0, "$JS.API.STREAM.UPDATE.S", stream, succeeded);
}

async function expectAllMessages(cluster: StreamCluster): Promise<void> {
  await untilHealthy(cluster);
  await cluster.pause(2000);
  expect((await untilReplicasAgree(cluster, "S")).map(({ body }) => body)).toEqual(bodies);
}

function hostOf(cluster: StreamCluster): number {
  const [host = -1] = localReplicas(cluster, "S").keys();
  return host;
}

test.each([
  ["max_age", { max_age: 5 * secondNanos }],
  ["max_msgs", { max_msgs: 2 }],
  ["max_bytes", { max_bytes: 5000 }],
  ["max_msgs_per_subject", { max_msgs_per_subject: 1 }],
])("a rolling restart does not bring back the earlier %s", async (_, limit) => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await createInSnapshot(cluster, { num_replicas: 3, ...limit });
    await update(cluster, { num_replicas: 3 });
    await publish(cluster, 0, "S", bodies);
    await cluster.pause(compactionMillis);
    for (const at of servers) {
      await cluster.stop(at);
      cluster.start(at);
      await untilHealthy(cluster);
      await lead(cluster, at, "S");
    }
    await expectAllMessages(cluster);
  });
});

test("an unreplicated stream keeps its update when its server is back long before the others", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await createInSnapshot(cluster, { max_msgs: 2 });
    await update(cluster, {});
    await publish(cluster, 0, "S", bodies.slice(0, -1));
    const host = hostOf(cluster);
    await Promise.all(servers.map((at) => cluster.stop(at)));
    cluster.start(host);
    await cluster.pause(12_000);
    await publish(cluster, host, "S", bodies.slice(-1));
    for (const at of servers.filter((other) => other !== host)) {
      cluster.start(at);
    }
    await expectAllMessages(cluster);
  });
});

test("an unreplicated stream whose stored configuration is outdated waits for the meta leader", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await createInSnapshot(cluster, { max_msgs: 2 });
    const host = hostOf(cluster);
    const outdated = filesOf(cluster, host, /streams\/S\/meta$/);
    expect(outdated.size).toBe(1);
    await update(cluster, {});
    await publish(cluster, 0, "S", bodies);
    await Promise.all(servers.map((at) => cluster.stop(at)));
    for (const [path, bytes] of outdated) {
      overwrite(cluster, host, path, bytes);
    }
    cluster.start(host);
    await cluster.pause(12_000);
    for (const at of servers.filter((other) => other !== host)) {
      cluster.start(at);
    }
    await expectAllMessages(cluster);
  });
});

test("a stream leader without a meta leader does not undo an update", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    cluster.start(3);
    cluster.start(4);
    await untilHealthy(cluster);
    await createInSnapshot(cluster, { num_replicas: 3, max_msgs: 2 });
    await update(cluster, { num_replicas: 3 });
    await publish(cluster, 0, "S", bodies.slice(0, -1));
    await cluster.pause(compactionMillis);
    const [one = -1, two = -1] = localReplicas(cluster, "S").keys();
    const all = cluster.alive;
    for (const at of all) {
      cluster.kill(at);
    }
    cluster.start(one);
    cluster.start(two);
    await cluster.pause(8000);
    await publish(cluster, one, "S", bodies.slice(-1));
    for (const at of all.filter((other) => other !== one && other !== two)) {
      cluster.start(at);
    }
    await expectAllMessages(cluster);
  });
});

test("a stream that was scaled down is not given a Raft group again by an old meta snapshot", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await createInSnapshot(cluster, { num_replicas: 3, max_msgs: 2 });
    await update(cluster, { num_replicas: 1 });
    await publish(cluster, 0, "S", bodies.slice(0, -1));
    await cluster.pause(3000);
    const host = hostOf(cluster);
    await Promise.all(servers.map((at) => cluster.stop(at)));
    cluster.start(host);
    await cluster.pause(12_000);
    await publish(cluster, host, "S", bodies.slice(-1));
    for (const at of servers.filter((other) => other !== host)) {
      cluster.start(at);
    }
    await expectAllMessages(cluster);
  });
});
