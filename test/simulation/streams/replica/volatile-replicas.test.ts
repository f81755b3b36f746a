// With write caching, the replicas of a memory stream keep their messages and their Raft log only
// in memory.

import { expect, test } from "bun:test";
import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import { untilHealthy } from "../support/server-health.ts";
import { createStream, filesWith, lead, publish, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const all = [0, 1, 2];
const payload = "the payload";
const plain = { name: "S", subjects: ["s"], storage: "memory", num_replicas: 3 };
const cached = { ...plain, metadata: { "midge.write_caching": "true" } };

/** The stream S has one message and the consumer D. */
function withStream(
  config: object,
  story: (cluster: StreamCluster) => Promise<void>,
): Promise<void> {
  const cluster = new StreamCluster(73, all, { balancesLeaders: false });
  return cluster.play(async () => {
    await createStream(cluster, "S", config);
    await createConsumer(cluster, "D");
    await publish(cluster, 0, "S", [payload]);
    await untilHealthy(cluster);
    await story(cluster);
  });
}

function api(cluster: StreamCluster, subject: string, body: object | string = ""): Promise<string> {
  return cluster.ask(cluster.alive[0] ?? 0, `$JS.API.${subject}`, body, succeeded);
}

function createConsumer(cluster: StreamCluster, name: string): Promise<string> {
  return api(cluster, `CONSUMER.CREATE.S.${name}`, {
    stream_name: "S",
    config: { durable_name: name, ack_policy: "explicit" },
  });
}

async function stop(cluster: StreamCluster, servers: readonly number[]): Promise<void> {
  for (const at of servers) {
    await cluster.stop(at);
    cluster.kill(at);
  }
}

async function restart(
  cluster: StreamCluster,
  servers: readonly number[],
  cachesWrites = false,
): Promise<void> {
  await stop(cluster, servers);
  for (const at of servers) {
    cluster.start(at, { jetStream: { ...cluster.options(at).jetStream, cachesWrites } });
  }
  await untilHealthy(cluster);
}

async function restartInTurn(cluster: StreamCluster, cachesWrites = false): Promise<void> {
  for (const at of all) {
    await restart(cluster, [at], cachesWrites);
  }
}

async function bodies(cluster: StreamCluster): Promise<readonly string[]> {
  return (await untilReplicasAgree(cluster, "S")).map(({ body }) => body);
}

function copiesOnDisk(cluster: StreamCluster): readonly string[] {
  return all.flatMap((at) => filesWith(cluster, at, payload));
}

function residentBytes(cluster: StreamCluster): readonly unknown[] {
  return all.map((at) => cluster.server(at)?.jetStream.engine?.resources.residentBytes);
}

test("messages reach no file, count as memory, and survive a rolling restart", () =>
  withStream(cached, async (cluster) => {
    expect(copiesOnDisk(cluster)).toEqual([]);
    await restartInTurn(cluster);
    expect(await bodies(cluster)).toEqual([payload]);
    expect(copiesOnDisk(cluster)).toEqual([]);
    expect(residentBytes(cluster)).toEqual([28, 28, 28]);
    await api(cluster, "STREAM.DELETE.S");
    await cluster.pause(1000);
    expect(residentBytes(cluster)).toEqual([0, 0, 0]);
  }));

test("after all replicas stop, the stream is empty and has the latest consumers", () =>
  withStream(cached, async (cluster) => {
    await stop(cluster, [0]);
    await api(cluster, "CONSUMER.DELETE.S.D");
    await createConsumer(cluster, "E");
    for (const body of ["first", "second"]) {
      await restart(cluster, all);
      expect(await cluster.ask(0, "s", body, succeeded)).toContain('"seq":1');
      expect(await bodies(cluster)).toEqual([body]);
      expect(JSON.parse(await api(cluster, "CONSUMER.LIST.S")).consumers).toMatchObject([
        { name: "E", num_pending: 1 },
      ]);
    }
  }));

const large: readonly string[] = Array.from({ length: 8 }, () => "x".repeat(270_000));

/**
 * Server 2 falls behind. While it receives a snapshot from the leader, these servers lose power,
 * and then they restart. Servers 0 and 1 do so with write caching as their default.
 */
async function interruptCopy(cluster: StreamCluster, failed: readonly number[]): Promise<void> {
  await lead(cluster, 0, "S");
  await stop(cluster, [2]);
  await publish(cluster, 0, "S", large);
  await cluster.pause(4000);
  cluster.delayFrom(2, 0, 1);
  cluster.delayFrom(2, 1, 1);
  cluster.start(2);
  const copied = (): number => localReplicas(cluster, "S").get(2)?.store.state.messages ?? 0;
  while (copied() < 2) {
    await cluster.pause(1);
  }
  cluster.cutOff(2);
  await cluster.pause(100);
  expect(copied()).toBeWithin(2, 9);
  for (const at of failed) {
    // A kill leaves the copied messages in the files.
    if (at === 2) {
      cluster.kill(at);
    } else {
      cluster.losePower(at);
    }
  }
  cluster.simulation.network.healAll();
  if (failed.includes(2)) {
    cluster.start(2);
  }
  await restart(
    cluster,
    failed.filter((at) => at !== 2),
    true,
  );
  await publish(cluster, 0, "S", ["new"]);
  await api(cluster, "CONSUMER.INFO.S.D");
}

test("a partial copy is discarded when all complete ones are lost", () =>
  withStream(cached, async (cluster) => {
    await interruptCopy(cluster, [0, 1]);
    expect(await bodies(cluster)).toEqual(["new"]);
  }));

test.each([
  ["its peers in memory fail", [0, 1], [0, 1]],
  ["it fails together with its peers in memory", [0, 1], all],
  ["its peers on disk restart in memory", [], [0, 1]],
])(
  "a replica on disk returns from a partial copy to its own log if %s",
  (_when, volatile, failed) =>
    withStream(plain, async (cluster) => {
      for (const at of volatile) {
        await restart(cluster, [at], true);
      }
      await interruptCopy(cluster, failed);
      expect(await bodies(cluster)).toEqual([payload, "new"]);
    }),
);

test("a replica on disk that cannot replay its log restarts blank after such a copy", () =>
  withStream(plain, async (cluster) => {
    await api(cluster, "STREAM.UPDATE.S", { ...plain, metadata: { large: "x".repeat(20_000) } });
    await cluster.pause(15_000);
    await interruptCopy(cluster, [0, 1]);
    expect(await bodies(cluster)).toEqual(["new"]);
  }));

test("a running replica on disk with part of a snapshot agrees with peers that restart empty", () =>
  withStream(plain, async (cluster) => {
    await api(cluster, "STREAM.UPDATE.S", cached);
    await restart(cluster, [0]);
    await restart(cluster, [1]);
    await lead(cluster, 0, "S");
    cluster.cutOff(2);
    await cluster.pause(15_000);
    await publish(cluster, 0, "S", large);
    await cluster.pause(15_000);
    cluster.simulation.network.healAll();
    cluster.delayFrom(2, 0, 1);
    const copied = (): number => localReplicas(cluster, "S").get(2)?.store.state.messages ?? 0;
    while (copied() === 1) {
      await cluster.pause(1);
    }
    cluster.losePower(0);
    cluster.losePower(1);
    await cluster.pause(100);
    expect(copied()).toBeWithin(2, 9);
    await restart(cluster, [0, 1]);
    await publish(cluster, 0, "S", ["new"]);
    expect(await bodies(cluster)).toEqual(["new"]);
  }));

test("a replica that moves to disk discards its first copy when all complete ones are lost", () =>
  withStream(cached, async (cluster) => {
    await api(cluster, "STREAM.UPDATE.S", plain);
    await interruptCopy(cluster, [0, 1]);
    expect(await bodies(cluster)).toEqual(["new"]);
  }));

test("a replica on disk copies again from a remaining one, and then outlives the others", () =>
  withStream(plain, async (cluster) => {
    await interruptCopy(cluster, [0]);
    await restart(cluster, [0, 1], true);
    expect(await bodies(cluster)).toEqual([payload, ...large, "new"]);
  }));

test.each([[[0, 1]], [all]])("a file stream completes a copy after the failure of %j", (failed) =>
  withStream({ ...cached, storage: "file" }, async (cluster) => {
    await interruptCopy(cluster, failed);
    expect(await bodies(cluster)).toEqual([payload, ...large, "new"]);
  }),
);

test.each([
  ["an update", cached, false],
  ["the server default", plain, true],
])(
  "after %s, a rolling restart moves the messages off the disks, or back",
  (_how, config, isDefault) =>
    withStream(plain, async (cluster) => {
      await api(cluster, "STREAM.UPDATE.S", config);
      await restartInTurn(cluster, isDefault);
      await cluster.pause(4000);
      expect(copiesOnDisk(cluster)).toEqual([]);
      await api(cluster, "STREAM.UPDATE.S", plain);
      await restartInTurn(cluster);
      await restart(cluster, all);
      expect(await bodies(cluster)).toEqual([payload]);
      expect(residentBytes(cluster)).toEqual([0, 0, 0]);
    }),
);

test("a stream that is scaled up and down keeps its messages, and restarts empty", () =>
  withStream({ ...cached, num_replicas: 1 }, async (cluster) => {
    for (const count of [3, 1]) {
      await api(cluster, "STREAM.UPDATE.S", { ...cached, num_replicas: count });
      await cluster.pause(3000);
      expect(localReplicas(cluster, "S").size).toBe(count);
      expect(await bodies(cluster)).toEqual([payload]);
      expect(copiesOnDisk(cluster)).toEqual([]);
    }
    await restart(cluster, all);
    expect(await cluster.ask(0, "s", "new", succeeded)).toContain('"seq":1');
    await api(cluster, "CONSUMER.INFO.S.D");
  }));

test("the messages outlast a failure of all journals", () =>
  withStream(cached, async (cluster) => {
    let code: string | null = "EIO";
    for (const at of all) {
      cluster.machine(at).disk.fault = (action, path) =>
        action === "write" && path.includes("/journal/") ? code : null;
    }
    await cluster.client(0).request("$JS.API.STREAM.CREATE.T", '{"name":"T"}');
    expect(cluster.complaintsOf(0).join()).toContain("input/output error");
    code = null;
    await untilHealthy(cluster);
    await publish(cluster, 0, "S", ["new"]);
    expect(await bodies(cluster)).toEqual([payload, "new"]);
  }));
