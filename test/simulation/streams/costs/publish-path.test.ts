// Bounds the garbage of a replicated publish, and checks that no step of it waits for work that
// could come later.

import { expect, spyOn, test } from "bun:test";
import { join } from "node:path";
import { ReplicatedStream } from "../../../../src/jetstream/replica/replicated-stream.ts";
import { ReplicaGroup } from "../../../../src/replication/replica-group.ts";
import { localReplicas, untilReplicasAgree } from "../support/replica-comparison.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

/** This includes the garbage of the simulator and its clients. Lower it when the path improves. */
const maxBytesPerPublish = 28_000;
const warmUp = 50;

test("three replicas allocate a bounded amount for a publish, its delivery and its eviction", async () => {
  // Compiling on the main thread makes the result independent of the machine's load.
  const env = { BUN_JSC_useGC: "0", BUN_JSC_useFTLJIT: "0", BUN_JSC_useConcurrentJIT: "0" };
  const child = Bun.spawn([process.execPath, join(import.meta.dir, "allocation-meter.ts")], {
    env,
  });
  const bytes = Number(await child.stdout.text());
  expect(await child.exited).toBe(0);
  expect(bytes).toBeWithin(1000, maxBytesPerPublish);
}, 300_000);

/** Returns the leader of a stream that counts as busy. */
async function busyLeader(cluster: StreamCluster): Promise<number> {
  const config = { name: "S", subjects: ["s"], num_replicas: 3 };
  const name = await cluster.ask(0, "$JS.API.STREAM.CREATE.S", config, ({ body }) =>
    body === "" ? null : (JSON.parse(body).cluster?.leader ?? null),
  );
  await cluster.pause(2000);
  cluster.delayAll(0.2);
  cluster.limitSyncs(1);
  for (let count = 0; count < warmUp; count++) {
    await cluster.client(cluster.at(name)).request("s", "x");
  }
  return cluster.at(name);
}

test("the publishes that arrive during a sync share one entry", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const client = cluster.client(await busyLeader(cluster));
    cluster.limitSyncs(15);
    using appended = spyOn(ReplicaGroup.prototype, "append");
    for (let count = 0; count < 200; count++) {
      client.publish("s", "x");
      await cluster.pause(1);
    }
    await cluster.pause(100);
    expect(appended.mock.calls.length).toBeLessThan(70);
    expect((await untilReplicasAgree(cluster, "S")).length).toBe(warmUp + 200);
  });
});

test("a follower writes new entries before it applies the committed ones", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const leader = await busyLeader(cluster);
    const follower = (leader + 1) % 3;
    cluster.cutOff((leader + 2) % 3);
    const publish = (): Promise<unknown> => cluster.client(leader).request("s", "x".repeat(5000));
    await publish();
    await publish();
    const { disk } = cluster.machine(follower);
    const stored = (): number =>
      (localReplicas(cluster, "S").get(follower)?.store.state.messages ?? 0) - warmUp;
    const storedAtWrites: number[] = [];
    disk.fault = (action, path) => {
      if (action === "write" && path.endsWith(".raft")) {
        storedAtWrites.push(stored());
      }
      return null;
    };
    await publish();
    expect([storedAtWrites[0], stored()]).toEqual([1, 2]);
  });
});

test("a busy journal keeps its segment, and frees it once it is quiet", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const leader = await busyLeader(cluster);
    const segments = (): string[] =>
      [...cluster.machine(leader).disk.files()]
        .map(([path]) => path)
        .filter((path) => path.endsWith(".raft"));
    const [first = ""] = segments();
    for (let count = 0; count < 2500; count++) {
      cluster.client(leader).publish("s", "x".repeat(3000));
      await cluster.pause(6);
    }
    expect(segments()).toEqual([first]);
    await cluster.pause(15_000);
    expect(segments()).not.toContain(first);
  });
}, 120_000);

test("a replica under a moderate load saves its state every few seconds", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    const leader = await busyLeader(cluster);
    using saved = spyOn(ReplicatedStream.prototype, "makeDurable");
    for (let count = 0; count < 120; count++) {
      cluster.client(leader).publish("s", "x".repeat(30_000));
      await cluster.pause(100);
    }
    expect(saved.mock.calls.length).toBe(3 * 2);
  });
});
