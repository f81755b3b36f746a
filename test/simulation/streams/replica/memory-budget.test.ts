// Floods replicated streams on servers with a small memory budget while a follower or all disks
// lag. Their write buffers and Raft logs must stay within the budget, and no acknowledged message
// may be lost because of it.

import { expect, spyOn, test } from "bun:test";
import { assert } from "../../../../src/base/assert.ts";
import { MemoryBudget } from "../../../../src/base/memory-budget.ts";
import { Election } from "../../../../src/raft/election.ts";
import { untilReplicasAgree } from "../support/replica-comparison.ts";
import { createStream, succeeded } from "../support/stored-files.ts";
import { StreamCluster } from "../support/stream-cluster.ts";

const mebibyte = 2 ** 20;
const memoryBudget = 24 * mebibyte;
const streams = ["A", "B"];
const body = "x".repeat(32 * 1024);
const countEach = 300;

function backlogOn(cluster: StreamCluster, at: number): number {
  const memory = cluster.server(at)?.broker.memory;
  return (memory?.writeBufferBytes ?? 0) + (memory?.raftLogBytes ?? 0);
}

function slowDisk(cluster: StreamCluster, at: number): void {
  cluster.machine(at).disk.maxSyncMillis = 1500;
}

function freezeFollower(cluster: StreamCluster): void {
  cluster.machine(2).freeze();
}

/** Creates replicated streams whose leader is the first server. */
async function createLedByFirst(cluster: StreamCluster, names: readonly string[]): Promise<void> {
  for (const name of names) {
    await cluster.ask(
      0,
      `$JS.API.STREAM.CREATE.${name}`,
      { name, num_replicas: 3 },
      (reply) => reply.body.includes('"leader"') || null,
    );
    const placement = { preferred: cluster.server(0)?.name };
    await cluster
      .client(0)
      .request(`$JS.API.STREAM.LEADER.STEPDOWN.${name}`, JSON.stringify({ placement }));
  }
  await cluster.pause(2000);
}

/** Keeps many publishes in flight, and returns the number of acknowledgements. */
async function flood(
  cluster: StreamCluster,
  stream: string,
  count = countEach,
  timeoutMillis = 10_000,
): Promise<number> {
  let [left, acknowledged] = [count, 0];
  const publisher = async (): Promise<void> => {
    while (left-- > 0) {
      const reply = await cluster.client(0).request(stream, body, "", timeoutMillis);
      acknowledged += reply?.body.includes(`{"stream":"${stream}"`) ? 1 : 0;
    }
  };
  await Promise.all(Array.from({ length: 200 }, publisher));
  return acknowledged;
}

test.each([
  ["no fault", () => undefined, true],
  ["a slow disk on a follower", (cluster: StreamCluster) => slowDisk(cluster, 2), true],
  ["a frozen follower", freezeFollower, true],
  [
    "slow disks on all servers",
    (cluster: StreamCluster) => cluster.alive.map((at) => slowDisk(cluster, at)),
    false,
  ],
])(
  "with %s, backlogs stay within the budget and are freed afterwards",
  async (_, fault, isAllStored) => {
    // A simulated process has a fixed size, which exceeds this budget.
    using _unmeasured = spyOn(MemoryBudget.prototype, "measured").mockReturnValue();
    const cluster = new StreamCluster(1, [], { balancesLeaders: false });
    for (const at of [0, 1, 2]) {
      cluster.start(at, { memoryBudget });
    }
    await cluster.play(async () => {
      await createLedByFirst(cluster, streams);
      fault(cluster);
      let peak = 0;
      using _sampler = cluster.simulation.time.every(5, () => {
        peak = Math.max(peak, ...cluster.alive.map((at) => backlogOn(cluster, at)));
      });
      // On the shared connection, B's publishes wait until the disks have taken 6 MiB for A.
      const timeoutMillis = isAllStored ? 10_000 : 60_000;
      const acknowledged = await Promise.all(
        streams.map((stream) => flood(cluster, stream, countEach, timeoutMillis)),
      );
      cluster.machine(2).thaw();
      cluster.limitSyncs(5);
      for (const [at, stream] of streams.entries()) {
        const stored = await untilReplicasAgree(cluster, stream);
        expect(stored.length).toBeGreaterThanOrEqual(acknowledged[at] ?? 0);
        expect(acknowledged[at]).toBeGreaterThanOrEqual(isAllStored ? countEach : 1);
        await cluster.client(0).request(`$JS.API.STREAM.DELETE.${stream}`);
      }
      expect(peak).toBeLessThan(memoryBudget / 3);
      await cluster.pause(15_000);
      for (const at of cluster.alive) {
        expect(cluster.server(at)?.broker.memory.writeBufferBytes).toBe(0);
        expect(backlogOn(cluster, at)).toBeLessThan(16 * 1024);
      }
    });
  },
  120_000,
);

test.each([
  ["scarce", 0.88],
  ["exhausted", 0.95],
])(
  "a follower with a slow disk keeps little for each of many streams while its memory is %s",
  async (_state, usedShare) => {
    const { measured } = MemoryBudget.prototype;
    using _unmeasured = spyOn(MemoryBudget.prototype, "measured").mockReturnValue();
    const names = Array.from({ length: 12 }, (_, at) => `s${at}`);
    const cluster = new StreamCluster(1, [0, 1], { balancesLeaders: false });
    cluster.start(2, { memoryBudget });
    await cluster.play(async () => {
      await createLedByFirst(cluster, names);
      measured.call(cluster.server(2)?.broker.memory, usedShare * memoryBudget);
      cluster.machine(2).disk.extraSyncMillis = 1500;
      let peak = 0;
      using _sampler = cluster.simulation.time.every(5, () => {
        peak = Math.max(peak, backlogOn(cluster, 2));
      });
      const acknowledged = await Promise.all(names.map((name) => flood(cluster, name, 40)));
      expect(acknowledged).toEqual(names.map(() => 40));
      await cluster.pause(3000);
      // The append that exceeds the allowance is still accepted.
      const [allowedBytes, appendBytes] = [64 * 1024, 512 * 1024];
      expect(peak).toBeLessThan(names.length * (allowedBytes + appendBytes));
      cluster.machine(2).disk.extraSyncMillis = 0;
      for (const name of names) {
        expect(await untilReplicasAgree(cluster, name)).toHaveLength(40);
      }
    });
  },
  120_000,
);

test("while memory is exhausted, publishes are rejected and a mirror pauses, and both continue afterwards", async () => {
  const cluster = StreamCluster.standalone(1);
  const create = (config: { name: string; mirror?: object }): Promise<unknown> =>
    cluster.ask(
      0,
      `$JS.API.STREAM.CREATE.${config.name}`,
      config,
      (reply) => reply.body.includes('"created"') || null,
    );
  const mirrored = (): Promise<number> =>
    cluster.ask(0, "$JS.API.STREAM.INFO.M", "", (reply) => JSON.parse(reply.body).state.messages);
  await cluster.play(async () => {
    await create({ name: "A" });
    await cluster.client(0).request("A", "before");
    const { process } = cluster.server(0)?.host ?? {};
    assert(process !== undefined, "the server is running");
    const resident = spyOn(process, "residentBytes").mockReturnValue(process.memoryBytes);
    await cluster.pause(6000);
    await create({ name: "M", mirror: { name: "A" } });
    expect((await cluster.client(0).request("A", "during"))?.body).toContain('"err_code":10028');
    await cluster.pause(5000);
    expect(await mirrored()).toBe(0);
    expect(cluster.complaintsOf(0)).toContainEqual(expect.stringContaining("Memory is exhausted"));
    resident.mockRestore();
    await cluster.pause(100);
    expect((await cluster.client(0).request("A", "after"))?.body).toContain('"seq":2');
    await cluster.pause(10_000);
    expect(await mirrored()).toBe(2);
  });
}, 120_000);

test("a growing memory stream is stopped before it exhausts the memory of other streams", async () => {
  const cluster = StreamCluster.standalone(1);
  const publish = async (stream: string): Promise<number> =>
    JSON.parse((await cluster.client(0).request(stream, body))?.body ?? "").error?.err_code ?? 0;
  await cluster.play(async () => {
    await createStream(cluster, "LARGE", {
      storage: "memory",
      subjects: ["large", "key"],
      allow_rollup_hdrs: true,
    });
    const rollUp = async (value: string): Promise<unknown> => {
      const reply = await cluster
        .client(0)
        .request("key", value, "NATS/1.0\r\nNats-Rollup: sub\r\n\r\n");
      return JSON.parse(reply?.body ?? "").error?.err_code ?? 0;
    };
    await rollUp("old");
    await createStream(cluster, "SMALL", { storage: "memory" });
    await createStream(cluster, "FILE", {});
    const server = cluster.server(0);
    assert(server !== null, "the server is running");
    const { process } = server.host;
    const baseBytes = process.memoryBytes * 0.92 - 14 * mebibyte;
    using _resident = spyOn(process, "residentBytes").mockImplementation(
      () => baseBytes + (server.jetStream.engine?.resources.used.memory ?? 0),
    );
    await cluster.pause(6000);
    let stored = 0;
    while (stored < 200 && (await publish("large")) === 0) {
      stored++;
      await cluster.pause(100);
    }
    expect(stored * body.length).toBeWithin(2 * mebibyte, 3.5 * mebibyte);
    expect(await Promise.all(["large", "small", "file"].map(publish))).toEqual([10028, 0, 0]);
    expect([await rollUp("larger"), await rollUp("new"), await rollUp("")]).toEqual([10028, 0, 0]);
    await cluster.ask(0, "$JS.API.STREAM.PURGE.LARGE", { keep: 20 }, succeeded);
    expect(await publish("large")).toBe(0);
  });
});

test("many memory streams that grow together leave memory for a file stream", async () => {
  const cluster = StreamCluster.standalone(1);
  const names = Array.from({ length: 8 }, (_, at) => `m${at}`);
  const publish = async (stream: string): Promise<number> =>
    JSON.parse((await cluster.client(0).request(stream, body))?.body ?? "").error?.err_code ?? 0;
  await cluster.play(async () => {
    for (const name of names) {
      await createStream(cluster, name, { storage: "memory" });
    }
    await createStream(cluster, "FILE", {});
    const server = cluster.server(0);
    assert(server !== null, "the server is running");
    const { process } = server.host;
    const baseBytes = process.memoryBytes * 0.92 - 36 * mebibyte;
    using _resident = spyOn(process, "residentBytes").mockImplementation(
      () => baseBytes + (server.jetStream.engine?.resources.used.memory ?? 0),
    );
    await cluster.pause(6000);
    for (let round = 0; round < 40; round++) {
      await Promise.all([...names, ...names, ...names, ...names].map(publish));
      await cluster.pause(500);
    }
    expect(await Promise.all(["m0", "file"].map(publish))).toEqual([10028, 0]);
  });
});

test("a replicated memory stream grows while memory is tight, because its messages are in files", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await createStream(cluster, "LARGE", { storage: "memory", num_replicas: 3 });
    using spies = new DisposableStack();
    for (const at of cluster.alive) {
      const process = cluster.server(at)?.host.process;
      assert(process !== undefined, "the server is running");
      spies.use(
        spyOn(process, "residentBytes").mockReturnValue(process.memoryBytes * 0.92 - mebibyte),
      );
    }
    await cluster.pause(6000);
    for (let seq = 1; seq * body.length < 4 * mebibyte; seq++) {
      expect(
        JSON.parse((await cluster.client(0).request("large", body))?.body ?? ""),
      ).toMatchObject({ seq });
      await cluster.pause(100);
    }
    expect(cluster.server(0)?.broker.memory.status().uses).toContainEqual({
      use: "memory_streams",
      bytes: 0,
    });
  });
});

test("a stream elects a leader although every sync takes as long as an election timeout", async () => {
  const cluster = new StreamCluster(1);
  await cluster.play(async () => {
    await cluster.ask(0, "$JS.API.STREAM.CREATE.A", { name: "A", num_replicas: 3 }, succeeded);
    await cluster.ask(0, "A", "first", succeeded);
    const info = await cluster.ask(0, "$JS.API.STREAM.INFO.A", "", succeeded);
    const leader = cluster.at(JSON.parse(info).cluster.leader);
    cluster.kill(leader);
    for (const at of cluster.alive) {
      cluster.machine(at).disk.extraSyncMillis = 1200;
    }
    await cluster.pause(60_000);
    const reply = await cluster.client((leader + 1) % 3).request("A", "second", "", 10_000);
    expect(reply?.body).toContain('"seq":2');
  });
});

test.each([1, 2, 3])(
  "a leadership transfer on slow disks takes one term (seed %d)",
  async (seed) => {
    const cluster = new StreamCluster(seed);
    await cluster.play(async () => {
      await cluster.ask(0, "$JS.API.STREAM.CREATE.A", { name: "A", num_replicas: 3 }, succeeded);
      await cluster.ask(0, "A", "first", succeeded);
      for (const at of cluster.alive) {
        cluster.machine(at).disk.extraSyncMillis = 1500;
      }
      using elections = spyOn(Election.prototype, "startElection");
      await cluster.client(0).request("$JS.API.STREAM.LEADER.STEPDOWN.A", "", "", 10_000);
      await cluster.pause(20_000);
      expect(elections).toHaveBeenCalledTimes(1);
      expect((await cluster.client(0).request("A", "second", "", 10_000))?.body).toContain(
        '"seq":2',
      );
    });
  },
);
